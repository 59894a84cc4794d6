/** Creates and describes the key with which a locked site proves itself. */
import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { closeSync, constants, fchownSync, fstatSync, openSync, renameSync, statSync } from 'node:fs';
import type { AgentConfig } from '@xylem/agent/config';
import { locateSiteKey, readPrivateSiteKey, readSiteKey } from '@xylem/agent/owner/site-key';
import { errorMessage } from '@xylem/base';
import { sshKeyLine, sshPublicKey, writeKeyFile } from '@xylem/pki';
import { isMissingFile } from '@xylem/platform/read-text';
import { expandHome } from '@xylem/platform/home';
import { formatSiteLine, formatSshFingerprint } from '@xylem/pki/signers';
import type { SiteKey } from '@xylem/pki/signers';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Note } from '@xylem/client/terminal/terminal';
import { writeAgentFile } from '../../shared/host/site-files.ts';

export interface SiteKeySummary {
  readonly fingerprint: string;
  /** The `allowed_signers` lines that accept the key: its own, and that of the CA that has certified it. */
  readonly lines: readonly string[];
}

export function readGivenSiteKey(file: string): SiteKey {
  try {
    return readPrivateSiteKey(file);
  } catch (cause) {
    throw new CommandError(STATUS.usage, `${errorMessage(cause)}; nothing was changed`, { cause });
  }
}

/** Installs the given key, or creates one if the agent has none. A failure to create one only warns. */
export function installSiteKey(config: AgentConfig, given: SiteKey | undefined, note: Note): void {
  try {
    writeSiteKey(config, given, note);
  } catch (cause) {
    const problem = `the site is locked, but its key was not stored: ${errorMessage(cause)}; repeat this command`;
    if (given !== undefined) throw new CommandError(STATUS.failed, problem, { cause });
    note(`warning: ${problem}\n`);
  }
}

/** A key that is replaced is kept under another name. */
function writeSiteKey({ identity, leaf }: AgentConfig, given: SiteKey | undefined, note: Note): void {
  const directory = expandHome(identity.dir);
  const files = locateSiteKey(directory);
  const isNew = isMissingFile(files.key);
  if (!isNew && (given === undefined || readSiteKey(directory).siteKey?.key.plain.equals(given.key.plain))) return;
  const suffix = `.replaced-${Date.now()}`;
  for (const file of [files.key, files.certificate].filter((each) => !isNew && !isMissingFile(each))) {
    renameSync(file, file + suffix);
    note(`moved ${file} to ${file}${suffix}\n`);
  }
  const { privateKey } = given ?? generateKeyPairSync('ed25519');
  writeKeyFile(files.key, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
  giveToAgent(files.key, directory);
  writeAgentFile(files.publicKey, `${sshKeyLine(sshPublicKey(createPublicKey(privateKey)), leaf)}\n`);
  if (given === undefined)
    note(`created ${files.key}; on the site's other agents, lock with --site-key and a copy of this file\n`);
}

/** The agent may write to its directory, so change the owner only of a file that it cannot have linked there. */
function giveToAgent(file: string, directory: string): void {
  if (process.getuid?.() !== 0) return;
  const descriptor = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const { uid, gid } = statSync(directory);
    if (fstatSync(descriptor).nlink === 1) fchownSync(descriptor, uid, gid);
  } finally {
    closeSync(descriptor);
  }
}

export function summarizeSiteKey({ identity, leaf }: AgentConfig): SiteKeySummary | undefined {
  const key = readSiteKey(expandHome(identity.dir)).siteKey?.key;
  if (key === undefined) return undefined;
  const authority = key.certificate?.authority;
  const lines = [formatSiteLine(leaf, key), ...(authority ? [formatSiteLine(leaf, authority, true)] : [])];
  return { fingerprint: formatSshFingerprint(key), lines };
}
