/** `xylem site lock` and `xylem site unlock`. */
import { join } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import {
  LOGIN_NAMESPACE,
  RELEASE_NAMESPACE,
  formatSshFingerprint,
  isSignerUsable,
  parseAllowedSigners,
  parseRevokedKeys,
  verifySignedLogin,
} from '@xylem/pki/signers';
import type { SignerList } from '@xylem/pki/signers';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { fetchSiteReport, setAgentKey, writeAgentFile } from '../../host/site-files.ts';
import { formatTable } from '../admin/agents.ts';
import { findSite, printState, readNodeName } from './state.ts';
import type { SiteFlags } from './state.ts';

export interface LockFlags extends SiteFlags {
  readonly signers?: string;
  readonly revoked?: string;
  readonly all?: boolean;
  readonly force?: boolean;
  readonly yes?: boolean;
}

const USES = { logins: LOGIN_NAMESPACE, releases: RELEASE_NAMESPACE } as const;
const CONSEQUENCES = `these stop working there, and their open connections are cut:
  terminals and files in the web UI, web apps, the SSH gateway, HTTP CONNECT, published ports and hosts
  the xylem command with a login that no listed key has signed, or older than 0.5
only someone on this machine can undo it, with: xylem site unlock
`;

export async function lockSite(names: readonly string[], flags: LockFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  if (flags.all === true && names.length > 0) throw new CommandError(STATUS.usage, 'give either nodes or --all');
  const kept = flags.all === true ? undefined : config.lock?.nodes;
  const nodes = names.length === 0 ? kept : [...new Set(names.map((name) => readNodeName(name, config)))];
  const signers = readKeys(flags.signers ?? config.lock?.signersFile, parseAllowedSigners);
  const revoked = readKeys(flags.revoked ?? config.lock?.revokedKeysFile, parseRevokedKeys);
  if (signers === undefined)
    throw new CommandError(STATUS.usage, 'add --signers FILE, with the lines that xylem login --sign-with KEY prints');
  const list = { signers: signers.keys, revoked: revoked?.keys ?? [] };
  if (flags.force !== true) await assertSomeoneGetsIn(list, config);
  const what =
    nodes === undefined ? 'every node and network' : `only the host of ${nodes.join(' and ')}, under any name,`;
  terminal.note(`this locks ${what} to these keys:\n${formatSigners(list)}${CONSEQUENCES}`);
  if (nodes !== undefined)
    terminal.note('warning: shells, SSH forwards and kubectl on unlocked hosts can still reach it over your network\n');
  if (config.upgrade.enabled) terminal.note('remote upgrades need a signature by a key that may sign releases\n');
  await confirmOrCancel('lock?', flags.yes, terminal);
  process.on('SIGHUP', () => undefined);
  // The agent's service may not be able to read the given files.
  const install = (name: string, text: string): string => (
    writeAgentFile(join(directory, name), text),
    join(directory, name)
  );
  setAgentKey(directory, 'lock', {
    ...config.lock,
    ...(flags.revoked !== undefined && { revokedKeysFile: install('revoked_keys', revoked?.text ?? '') }),
    ...(flags.signers !== undefined && { signersFile: install('allowed_signers', signers.text) }),
    nodes,
  });
  await printState(flags, terminal);
}

export async function unlockSite(flags: LockFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  if (config.lock !== undefined) {
    await confirmOrCancel('unlock, so that whoever controls the server decides who connects?', flags.yes, terminal);
    setAgentKey(directory, 'lock', undefined);
  }
  await printState(flags, terminal);
}

function readKeys<Keys>(
  file: string | undefined,
  parse: (text: string) => Keys,
): { readonly text: string; readonly keys: Keys } | undefined {
  if (file === undefined) return undefined;
  const text = readInputFile(file);
  try {
    return { text, keys: parse(text) };
  } catch (cause) {
    throw new CommandError(STATUS.usage, `${file}, ${errorMessage(cause)}; nothing was changed`, { cause });
  }
}

/** Tries the list on the logins that the agent has seen, which finds a wrong key or user name before it matters. */
async function assertSomeoneGetsIn(list: SignerList, config: AgentConfig): Promise<void> {
  const { logins = [] } = (await fetchSiteReport(config)) ?? {};
  const problems = logins.map((login) => verifySignedLogin(login).findProblem(list, Date.now()));
  if (problems.includes(undefined)) return;
  const cause = problems.at(-1) ?? 'no signed login has connected since the agent started';
  const remedy = 'have a listed user run xylem login --sign-with KEY and connect once, or add --force';
  throw new CommandError(STATUS.failed, `this could lock everyone out: ${escapeUnprintable(cause)}; ${remedy}`);
}

function formatSigners(list: SignerList): string {
  const rows = list.signers.map((signer) => {
    const uses = Object.entries(USES).filter(([, namespace]) => isSignerUsable(list, signer, namespace, Date.now()));
    const key = `${signer.isAuthority ? 'certificates of ' : ''}${formatSshFingerprint(signer.key)}`;
    return [signer.principals, key, uses.map(([use]) => use).join(', ') || 'nothing at present'];
  });
  return formatTable([['USERS', 'KEY', 'MAY SIGN'], ...rows]).replaceAll(/^(?=.)/gm, '  ');
}
