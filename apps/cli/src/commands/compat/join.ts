import { join, resolve } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import { isName, isProxyName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { EnrolmentError, joinByToken } from '@xylem/api';
import { KeyFileError, parseFullJoinToken, parseJoinToken, readIdentityMetadata } from '@xylem/pki';
import type { EnrolmentAddress, StoredIdentity } from '@xylem/pki';
import { deriveHostLabel } from '@xylem/platform';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { SYSTEM_STATE } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { defaultMemberName } from '@xylem/client/host/nodes';
import { DEFAULT_DOMAIN } from '@xylem/client/options/common';
import { readSecretInput } from '@xylem/client/terminal/prompt';

export interface LegacyJoinFlags {
  readonly tokenFile: string;
  readonly root?: readonly string[];
  readonly registry?: readonly string[];
  readonly agent?: string;
  readonly name?: string;
  readonly identityDir?: string;
  readonly domain?: string;
}

type Role = 'agent' | 'proxy';

/**
 * Exchanges a token for an identity and returns the configuration keys that use it. Unlike `xylem join` it writes no
 * configuration and starts nothing. Rejects with a CommandError.
 */
export async function joinService(role: Role, flags: LegacyJoinFlags, note: (text: string) => void): Promise<string> {
  const addresses = (role === 'agent' ? flags.root : flags.registry)?.map(readAddress);
  if (addresses === undefined) {
    throw new CommandError(STATUS.usage, 'the join token contains no address; add --root <load balancer>:7200');
  }
  const given = role === 'agent' ? flags.agent : flags.name;
  const name = checkName(role, given ?? defaultMemberName(flags.identityDir ?? join(SYSTEM_STATE, 'host')));
  const directory = resolve(flags.identityDir ?? join(SYSTEM_STATE, name));
  if (flags.tokenFile === '-' && process.stdin.isTTY) note('paste the join token, then press Enter and Ctrl-D\n');
  const text = (await readSecretInput(flags.tokenFile, 'join token')).reveal();
  const token = parseJoinToken(text);
  if (token === undefined) {
    const source = flags.tokenFile === '-' ? 'standard input' : flags.tokenFile;
    const remedy = 'tokens start with xylem-join. and come from xylem tokens add';
    throw new CommandError(STATUS.usage, `${source} does not contain a join token; ${remedy}`);
  }
  const domain = flags.domain ?? parseFullJoinToken(text)?.domain ?? DEFAULT_DOMAIN;
  try {
    assertDirectoryIsOwn(directory, role, name);
    return joinedText(await joinByToken({ directory, addresses, domain, token, as: { role, name } }), directory);
  } catch (error) {
    throw toCommandError(error);
  }
}

/**
 * Returns the configuration of an additional registry. Drains standard input if a token is piped in, so that the
 * writing process does not get EPIPE.
 */
export async function skipRegistryJoin({ tokenFile, name }: LegacyJoinFlags): Promise<string> {
  if (tokenFile === '-' && !process.stdin.isTTY) await readAll(process.stdin);
  return `a registry does not need to join\n\nid: ${name ?? deriveHostLabel()}\n`;
}

function checkName(role: Role, name: string): string {
  if (role === 'proxy' ? isProxyName(name) : isName(name)) return name;
  const rule =
    'use 1 to 63 letters, digits or hyphens, starting and ending with a letter or digit; a root proxy cannot be named enrol, join or registry';
  throw new CommandError(
    STATUS.usage,
    `invalid ${role === 'agent' ? '--agent' : '--name'} ${JSON.stringify(name)}; ${rule}`,
  );
}

function readAddress(text: string): EnrolmentAddress {
  const parsed = parseHostPort(text);
  if (parsed !== undefined && parsed.port > 0) return { ...parsed, via: proxyTo(text) };
  throw new CommandError(STATUS.usage, `invalid address ${JSON.stringify(text)}; write host:port`);
}

/** Throws if the directory contains another identity, whose key the join would overwrite. */
function assertDirectoryIsOwn(directory: string, role: Role, name: string): void {
  const existing = readIdentityMetadata(directory)?.identity;
  if (existing === undefined) return;
  if (existing.startsWith(role === 'agent' ? 'leaf/' : 'proxy/') && existing.endsWith(`/${name}`)) return;
  const remedy = 'choose another directory with --identity-dir, or remove this one';
  throw new CommandError(STATUS.usage, `${directory} holds the identity of ${existing}; ${remedy}`);
}

/** Formats the result of a join. Scripts append the lines after the blank line to a configuration file. */
function joinedText({ facts }: StoredIdentity, directory: string): string {
  const until = new Date(facts.notAfterMs).toISOString();
  const [kind, first = '', , last = ''] = facts.identity.split('/');
  const names = kind === 'leaf' ? `leaf: ${first}\nagent: ${last}` : `id: ${first}`;
  const summary = `joined ${facts.domain} as ${facts.identity}; the certificate expires at ${until} and is renewed automatically`;
  return `${summary}\n\n${names}\nidentity: { dir: ${JSON.stringify(directory)} }\n`;
}

function toCommandError(error: unknown): unknown {
  if (error instanceof KeyFileError) {
    const text = `${error.message}; choose the directory with --identity-dir`;
    return new CommandError(STATUS.usage, text, { cause: error });
  }
  if (!(error instanceof EnrolmentError)) return error;
  const text = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}
