/**
 * Offers to renew an expired login before a command starts, so that the command need not be run again and loses no
 * input.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { KeyFileError, readIdentityMetadata } from '@xylem/pki';
import { terminalDevice } from '@xylem/platform';
import { formatApproximateDuration } from '@xylem/status';
import type { Command } from 'commander';
import { selectAdminDirectory } from '@xylem/client/admin/admin-route';
import { promptInBackground } from '@xylem/client/background/control';
import { clientFile } from '@xylem/client/profiles/client-file';
import { commandFor, listProfiles, selectLogin } from '@xylem/client/profiles/profiles';
import type { LoginSelection } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { canPrompt, promptUntil, promptYesNo } from '@xylem/client/terminal/prompt';
import { adminFlags, connectionFlags, savedConnectionFlags } from '@xylem/client/options/common';
import { selfCommand } from '@xylem/client/host/self-command';
import type { LoginUse } from '@xylem/client/feature';
import type { Note } from '@xylem/client/terminal/terminal';
import { isHeld, tryLock } from '../../shared/login/pid-lock.ts';

/**
 * The prompt times out, because an unattended job may have a terminal too. The command then fails because the login has
 * expired.
 */
const ANSWER_MS = 60_000;
/** How long to wait for the user to log in at another command's prompt. */
const OTHER_LOGIN_MS = 300_000;
const POLL_MS = 200;
const LOCK_FILE = 'login-offer.pid';

/** Commands that manage or report on a login, and therefore run without an offer to renew it. */
const WORKS_WITHOUT_LOGIN: ReadonlySet<string> = new Set(['login', 'logout', 'doctor', 'status', 'up']);

/**
 * Resolves once the command may run, even if the offer was declined. Rejects with a CommandError if the login fails.
 */
export async function offerLogin(
  command: Command,
  use: LoginUse | undefined,
  note: Note,
  isUnattended: () => boolean,
): Promise<void> {
  // Do not prompt when run by ssh or kubectl, which may be using the terminal themselves.
  const mayPrompt = !isRunByOtherProgram(command, use) && canPrompt();
  const login = use !== 'none' && (mayPrompt || use !== undefined) ? findExpiredLogin(command, use) : undefined;
  if (login === undefined || isUnattended()) return;
  if (mayPrompt) return offerOnTerminal(login, command, note);
  const directory = login.identityDir;
  await promptInBackground({ kind: 'login', directory }, () =>
    note(`xylem: waiting for you to log in again; run: ${commandFor(directory, 'login')}\n`),
  );
}

function isRunByOtherProgram(command: Command, use: LoginUse | undefined): boolean {
  const { parent } = command;
  if (use === 'for-program') return true;
  return parent?.parent === null && !parent.createHelp().visibleCommands(parent).includes(command);
}

async function offerOnTerminal(login: LoginSelection, command: Command, note: Note): Promise<void> {
  const lock = join(login.identityDir, LOCK_FILE);
  // Only one command may prompt. Commands in a pipeline share a terminal, so a second prompt could read the password.
  if (!tryOfferLock(lock)) return waitForOtherLogin(login, lock, note);
  try {
    const which = login.profile !== undefined && listProfiles().length > 1 ? ` to profile ${login.profile.name}` : '';
    const question = `your login${which} expired ${formatApproximateDuration(expiredForMs(login))} ago; log in now?`;
    const isAccepted = await promptYesNo(question, note, (prompt) => promptUntil(prompt, note, ANSWER_MS));
    if (isAccepted && expiredForMs(login) > 0) await logInOnTerminal(login, command);
  } finally {
    rmSync(lock, { force: true });
  }
}

function findExpiredLogin(command: Command, use: LoginUse | undefined): LoginSelection | undefined {
  try {
    const flags = isRunByOtherProgram(command, use) ? savedConnectionFlags(command) : connectionFlags(command);
    const login = needsLogin(command, use) ? selectLogin(flags) : undefined;
    return login !== undefined && expiredForMs(login) > 0 ? login : undefined;
  } catch (error) {
    // Ignore configuration and key file errors here, because the command reports them when it runs.
    if (error instanceof CommandError || error instanceof KeyFileError) return undefined;
    throw error;
  }
}

function expiredForMs({ identityDir }: LoginSelection): number {
  const facts = readIdentityMetadata(identityDir);
  return facts?.identity.startsWith('user/') === true ? Date.now() - facts.notAfterMs : 0;
}

/** Reports whether a parsed command would fail without a valid login. */
function needsLogin(command: Command, use: LoginUse | undefined): boolean {
  const { parent, options } = command;
  const has = (flag: string): boolean => options.some(({ long }) => long === flag);
  const isSet = (key: string): boolean => command.getOptionValue(key) !== undefined;
  if (parent?.parent === null) {
    const name = command.name();
    if (WORKS_WITHOUT_LOGIN.has(name) || ['remove', 'install', 'uninstall'].some(isSet)) return false;
    if (use !== undefined) return true;
    if (name === 'proxy') return !isSet('save');
  }
  return has('--profile') && !(has('--admin-dir') && selectAdminDirectory(adminFlags(command)) !== undefined);
}

function tryOfferLock(lock: string): boolean {
  try {
    return tryLock(lock);
  } catch {
    // If the lock cannot be written, a login could not be stored in this directory either, so do not offer one.
    return false;
  }
}

async function waitForOtherLogin(login: LoginSelection, lock: string, note: Note): Promise<void> {
  if (isHeld(lock)) note('xylem: waiting for you to log in at the prompt of another xylem command\n');
  const deadline = performance.now() + OTHER_LOGIN_MS;
  while (isHeld(lock) && expiredForMs(login) > 0 && performance.now() < deadline) await sleep(POLL_MS);
}

/** Runs `xylem login` as a child process that reads the terminal, which leaves standard input and output untouched. */
async function logInOnTerminal({ identityDir, file, isFileGiven }: LoginSelection, command: Command): Promise<void> {
  const [program = '', ...args] = selfCommand();
  const { root = [], transport } = connectionFlags(command);
  const flags = [
    `--identity-dir=${identityDir}`,
    `--config=${isFileGiven ? file : clientFile(identityDir)}`,
    ...root.map((address) => `--root=${address}`),
    ...(transport === undefined ? [] : [`--transport=${transport}`]),
  ];
  const terminal = openSync(terminalDevice(), 'r+');
  const child = spawn(program, [...args, 'login', '--renew', ...flags], { stdio: [terminal, 'ignore', 'inherit'] });
  await once(child, 'exit').finally(() => closeSync(terminal));
  if (child.exitCode !== STATUS.ok) throw new CommandError(child.exitCode ?? STATUS.failed, '');
}
