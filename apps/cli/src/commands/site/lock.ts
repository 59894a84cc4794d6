/** `xylem site lock` and `xylem site unlock`. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { REVOKED_REMEDY, locateRevokedKeys, readLock } from '@xylem/agent/owner/lock';
import type { LockSettings } from '@xylem/agent/owner/lock';
import { identifySignerLine } from '@xylem/agent/owner/unsaved';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';
import { parseAllowedSigners, parseRevokedKeys, verifySignedLogin } from '@xylem/pki/signers';
import type { SignerList } from '@xylem/pki/signers';
import { failsAsAgent } from '@xylem/client/host/agent-account';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { assertConfigEditable } from '@xylem/client/host/installations';
import { fetchSiteReport, setAgentKey, writeAgentFile } from '../../shared/host/site-files.ts';
import { installSiteKey, readGivenSiteKey } from './site-key.ts';
import { findSite, formatSigners, printState, readNodeName } from './state.ts';
import type { SiteFlags } from './state.ts';
import { enforceUnsaved, readUnsaved, releaseUnsaved } from '../../shared/host/site-unsaved.ts';
import { confirmState } from '../../shared/host/site-state.ts';

export interface LockFlags extends SiteFlags {
  readonly signers?: string;
  readonly revoked?: string;
  readonly siteKey?: string;
  readonly touchRequired?: boolean;
  readonly all?: boolean;
  readonly force?: boolean;
  readonly yes?: boolean;
}

const CONSEQUENCES = `the following stop working on locked nodes, and their open connections are closed:
  terminals and files in the web UI, web apps, the SSH gateway, HTTP CONNECT, published ports and hosts
  the xylem command, if no listed key has signed its login
only someone on this machine can undo it, with: xylem site unlock
`;

export async function lockSite(names: readonly string[], flags: LockFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  if (flags.all === true && names.length > 0) throw new CommandError(STATUS.usage, 'give either nodes or --all');
  const kept = flags.all === true ? undefined : config.lock?.nodes;
  const nodes = names.length === 0 ? kept : [...new Set(names.map((name) => readNodeName(name, config)))];
  const signers = readKeys(flags.signers ?? config.lock?.signersFile, parseAllowedSigners);
  const siteKey = flags.siteKey === undefined ? undefined : readGivenSiteKey(flags.siteKey);
  // Revocations accumulate and outlast an unlock, so that no command readmits a key by accident.
  const revokedFile = locateRevokedKeys(directory);
  const existing = [revokedFile, locateRevokedKeys(config.identity.dir)].filter(existsSync);
  const earlierFile = config.lock?.revokedKeysFile ?? existing[0];
  const earlier = mergeLines([readEarlierRevoked(earlierFile, flags, terminal), ...existing.map(readRevoked)]);
  const unsaved = await readUnsaved(config);
  const added = readRevoked(flags.revoked);
  if (flags.revoked !== undefined && parseRevokedKeys(added).length === 0)
    terminal.note(`warning: ${escapeUnprintable(flags.revoked)} lists no key, so no further key is revoked\n`);
  const revoked = earlier + unsaved.revoked + added;
  if (signers === undefined)
    throw new CommandError(STATUS.usage, 'add --signers FILE, with the lines that xylem login --sign-with KEY prints');
  if (signers.keys.length === 0)
    throw new CommandError(STATUS.usage, 'the signers file lists no key; to admit nobody, run: xylem site close');
  // An older agent refuses `touchRequired`, so write that key only when it is true.
  const touchRequired = (flags.touchRequired ?? config.lock?.touchRequired) === true ? true : undefined;
  const list = { signers: signers.keys, revoked: parseRevokedKeys(revoked), touchRequired };
  if (flags.force !== true) {
    if (flags.signers === undefined) await assertAgentReads(directory, config.lock?.signersFile);
    if (revoked === earlier)
      for (const file of new Set([earlierFile, ...existing])) await assertAgentReads(directory, file);
    await assertSomeoneGetsIn(list, config);
  }
  explainLock(list, nodes, config, terminal);
  await confirmOrCancel('lock?', flags.yes, terminal);
  process.on('SIGHUP', () => undefined);
  // Copy the files into the agent's directory, because its service may be unable to read the originals.
  const install = (file: string, text: string): string => (writeAgentFile(file, text), file);
  try {
    assertConfigEditable(directory, 'lock');
    setAgentKey(directory, 'lock', {
      ...config.lock,
      revokedKeysFile: revoked === earlier ? earlierFile : install(revokedFile, revoked),
      ...(flags.signers !== undefined && { signersFile: install(join(directory, 'allowed_signers'), signers.text) }),
      touchRequired,
      nodes,
    });
  } catch (error) {
    await withdrawUnsaved(config, { ...list, nodes }, added, error);
    terminal.note(`xylem: ${errorMessage(error)}\n`);
    return printState(flags, terminal);
  }
  // The lock is stored first, because it matters more if the disk is nearly full.
  installSiteKey(config, siteKey, (text) => terminal.note(text));
  if (unsaved.revoked !== '' || unsaved.removed.length > 0) {
    // Wait until the agent has loaded the stored lock before clearing its in-memory restrictions.
    await confirmState((await findSite(flags)).config);
    await releaseUnsaved(config, (present) => ({
      revoked: present.revoked.replace(unsaved.revoked, ''),
      ...(flags.signers !== undefined && { removed: [] }),
    }));
  }
  await printState(flags, terminal);
}

function explainLock(list: SignerList, nodes: LockSettings['nodes'], config: AgentConfig, terminal: Terminal): void {
  const what =
    nodes === undefined ? 'every node and network' : `only the host of ${nodes.join(' and ')}, under any name,`;
  terminal.note(`this locks ${what} to these keys:\n${formatSigners(list)}${CONSEQUENCES}`);
  if (nodes !== undefined)
    terminal.note(
      'warning: shells, SSH forwards and kubectl on unlocked hosts can still reach the locked hosts over your network\n',
    );
  if (config.upgrade.enabled) terminal.note('remote upgrades need a signature by a key that may sign releases\n');
}

/**
 * Fallback for a lock that could not be saved: makes the running agent refuse the revoked and removed keys. Rejects if
 * the lock has other changes, which cannot be applied this way.
 */
async function withdrawUnsaved(
  config: AgentConfig,
  wanted: SignerList & Pick<LockSettings, 'nodes'>,
  revoked: string,
  cause: unknown,
): Promise<void> {
  const { lock } = config;
  const stored = lock === undefined ? [] : readLock(lock, config.identity.dir).signers.map(identifySignerLine);
  const listed = wanted.signers.map(identifySignerLine);
  const removed = stored.filter((line) => !listed.includes(line));
  if (lock === undefined || (revoked === '' && removed.length === 0)) {
    const remedy = 'until the disk can be written, you can keep everyone out with: xylem site close';
    throw new CommandError(STATUS.failed, `${errorMessage(cause)}; ${remedy}`, { cause });
  }
  await enforceUnsaved(config, cause, (present) => ({
    revoked: present.revoked + revoked,
    removed: [...present.removed, ...removed],
  }));
  const isSameTouch = (wanted.touchRequired ?? false) === (lock.touchRequired ?? false);
  const addsKeys = listed.some((line) => !stored.includes(line));
  if (isSameTouch && !addsKeys && wanted.nodes?.join() === lock.nodes?.join()) return;
  const effect =
    'the running agent now refuses the keys that you revoked, removed or edited, but will accept them again if it restarts; your other changes were not applied';
  throw new CommandError(
    STATUS.failed,
    `${errorMessage(cause)}; ${effect}; repeat this command when the disk can be written`,
    { cause },
  );
}

function readEarlierRevoked(file: string | undefined, flags: LockFlags, terminal: Terminal): string {
  if (file === undefined || !isMissingFile(file)) return readRevoked(file);
  if (flags.revoked === undefined) throw new CommandError(STATUS.usage, `${file} is missing; ${REVOKED_REMEDY}`);
  terminal.note(`warning: ${file} is missing, so only the keys that are shown as revoked stay revoked\n`);
  return '';
}

function readRevoked(file: string | undefined): string {
  const read = readKeys(file, parseRevokedKeys);
  return read === undefined ? '' : `${read.text.trimEnd()}\n`;
}

/** Joins lists of keys without repeating a line. */
function mergeLines(texts: readonly string[]): string {
  const lines = new Set(texts.flatMap((text) => text.split(/\r\n|\r|\n/).filter(Boolean)));
  return [...lines].map((line) => `${line}\n`).join('');
}

/**
 * Copies the lock's revoked keys to the list that applies without a lock. A failure is only a warning, because an unlock
 * is the way out of a broken lock.
 */
function keepRevoked({ lock, identity }: AgentConfig, terminal: Terminal): void {
  const [file, kept] = [lock?.revokedKeysFile, locateRevokedKeys(identity.dir)];
  if (file === undefined || file === kept) return;
  try {
    writeAgentFile(kept, mergeLines([...[kept].filter(existsSync), file].map((each) => readTextFile(each))));
    terminal.note(escapeUnprintable(`the keys in ${file} stay revoked; they are now listed in ${kept}`) + '\n');
  } catch (error) {
    const problem = `the keys in ${file} are no longer revoked: ${errorMessage(error)}; list them in ${kept}`;
    terminal.note(`warning: ${escapeUnprintable(problem)}\n`);
  }
}

export async function unlockSite(flags: LockFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  if (config.lock !== undefined) {
    await confirmOrCancel('unlock, so that whoever controls the server decides who connects?', flags.yes, terminal);
    keepRevoked(config, terminal);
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

async function assertAgentReads(directory: string, file: string | undefined): Promise<void> {
  if (file === undefined || !(await failsAsAgent(directory, ['test', '-r', file]))) return;
  const problem = `the agent's service cannot read ${escapeUnprintable(file)}, which would lock everyone out`;
  throw new CommandError(STATUS.failed, `${problem}; nothing was changed; give it mode 0644, outside home directories`);
}

/** Prevents a lockout from a wrong key or user name: the list must admit at least one login that the agent has seen. */
async function assertSomeoneGetsIn(list: SignerList, config: AgentConfig): Promise<void> {
  const { logins = [] } = (await fetchSiteReport(config)) ?? {};
  const problems = logins.map((login) => verifySignedLogin(login).findProblem(list, Date.now()));
  if (problems.includes(undefined)) return;
  const cause = problems.at(-1) ?? 'no signed login has connected since the agent started';
  const remedy =
    config.lock === undefined
      ? 'have a listed user run xylem login --sign-with KEY and connect once'
      : 'first add a new key to the signers file without removing the current keys, and have the owner of the new key connect once';
  const refusal = `nothing was changed, because this could lock everyone out: ${escapeUnprintable(cause)}`;
  throw new CommandError(STATUS.failed, `${refusal}; ${remedy}, or add --force`);
}
