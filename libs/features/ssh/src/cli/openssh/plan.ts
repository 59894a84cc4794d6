/** Runs the ssh of `xylem ssh` according to a plan, which is either new or from ./plan-cache.ts. */
import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import { forwardSignal } from '@xylem/platform';
import { sshEnvironment } from '@xylem/client/terminal/config';
import { inheritNohup } from '@xylem/client/terminal/signals';
import type { Note } from '@xylem/client/terminal/terminal';
import { withoutJumpOption } from './jump.ts';
import { hostKeyModifiedAt } from './node-files.ts';
import { loggedInCommand, watchSshNotification } from './notifications.ts';
import { readProcessFile } from './processes.ts';
import { findSshProgram, SSH_FAILED, withoutGeneratedConfig } from './program.ts';
import type { SshSettings } from './program.ts';

/** What `xylem ssh` has decided about a connection before it starts ssh. */
export interface SshPlan {
  readonly identityDir: string;
  /** Such as `web.berlin:22`. */
  readonly target: string;
  /** Xylem's options for ssh, as `Name=value`. */
  readonly options: readonly string[];
  /** What to print if the node rejects the login. Empty if there is no certificate. */
  readonly rejection: string;
}

/** Starts ssh at once, and resolves with its exit status. `settings` is what `ssh -G` reports for `args`. */
export async function runPlan(
  plan: SshPlan,
  args: readonly string[],
  settings: SshSettings,
  note: Note,
): Promise<number> {
  const hasLocalCommand = settings('permitlocalcommand') === 'yes';
  // ssh runs LocalCommand after successful authentication.
  const notification = hasLocalCommand ? [] : ['PermitLocalCommand=yes', `LocalCommand=${loggedInCommand()}`];
  const isLoggedIn = watchSshNotification('logged-in');
  const isFailureReported = watchSshNotification('connect-failed');
  const before = hostKeyModifiedAt(plan, plan.target);
  const flags = [...plan.options, ...notification].flatMap((option) => ['-o', option]);
  const status = await runProgram('ssh', [...flags, ...withoutJumpOption(args, settings)]);
  // The node was reached but authentication failed, or the user cancelled the password prompt.
  if (
    status !== 0 &&
    !hasLocalCommand &&
    !isLoggedIn() &&
    !isFailureReported() &&
    plan.rejection !== '' &&
    hostKeyModifiedAt(plan, plan.target) !== before
  ) {
    note(plan.rejection);
  }
  return status;
}

/** Runs a program and resolves with its exit status, or with 128 plus the signal number if it was killed. */
export async function runProgram(program: 'ssh' | 'scp', args: readonly string[]): Promise<number> {
  const [command = '', ...words] = inheritNohup([findSshProgram(program), ...args]);
  const child = spawn(command, words, {
    stdio: 'inherit',
    env: withoutGeneratedConfig(sshEnvironment()),
  });
  // On SIGTERM, ssh restores the terminal settings and exits without a message.
  const hasConnectFailed = watchSshNotification('connect-failed', () => child.kill('SIGTERM'));
  // A Windows console sends Ctrl-C to the child as well, and passing it on would terminate the child.
  process.on('SIGINT', () => process.platform === 'win32' || child.kill('SIGINT'));
  for (const signal of ['SIGTERM', 'SIGHUP', 'SIGQUIT'] as const)
    process.on(signal, () => forwardSignal(child, signal));
  // When the escape `~^Z` suspends ssh, suspend this process too, because the shell is waiting for it.
  process.on('SIGCHLD', () => {
    if (/^State:\s*T/m.test(readProcessFile(child.pid ?? 0, 'status'))) process.kill(process.pid, 'SIGTSTP');
  });
  return new Promise<number>((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, signal) => {
      // Raise SIGINT again, because a shell ends a loop after Ctrl-C only if the signal has killed the command.
      if (signal === 'SIGINT') process.once('exit', () => process.removeAllListeners(signal).kill(process.pid, signal));
      resolve(hasConnectFailed() ? SSH_FAILED : (code ?? 128 + (signal === null ? 0 : constants.signals[signal])));
    });
  });
}
