import { isatty } from 'node:tty';
import { errorMessage } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { StdioDuplex } from '@xylem/client/terminal/stdio';
import { notifyConnectFailed } from './notifications.ts';

/** Time for ssh to process the data that arrived before a reset, which may include the command's exit status. */
const FLUSH_MS = 250;
const SSH_EXIT_TIMEOUT_MS = 2_000;

/**
 * Runs `connect` as the ProxyCommand of an ssh process started by `xylem ssh`. On failure, prints one message and
 * signals `xylem ssh` to stop ssh. Standard output stays open until ssh exits, because ssh would otherwise print its
 * own errors about the closed connection.
 *
 * @param wrapperPid Process ID of `xylem ssh`, which may be this process.
 */
export async function runAsProxyCommand(
  wrapperPid: number,
  note: (text: string) => void,
  connect: (socket: StdioDuplex) => Promise<void>,
  socket = new StdioDuplex(),
): Promise<void> {
  const sshPid = process.ppid;
  socket.forSsh().keepOpenOnError();
  try {
    await connect(socket);
  } catch (error) {
    // The parent changes when ssh moves to the background (-f, ControlPersist). `xylem ssh` has exited by then.
    if (process.ppid !== sshPid) throw error;
    const hasSshExited = socket.hasWritten && (await socket.waitForEndOfInput(FLUSH_MS));
    // During a session, ssh has put the terminal in raw mode, in which a line feed alone does not start a new line.
    if (!hasSshExited) note(`xylem: ${errorMessage(error)}${socket.hasWritten && isatty(2) ? '\r\n' : '\n'}`);
    if (!hasSshExited && notifyConnectFailed(wrapperPid)) await socket.waitForEndOfInput(SSH_EXIT_TIMEOUT_MS);
    throw new CommandError(error instanceof CommandError ? error.status : STATUS.failed, '', { cause: error });
  } finally {
    socket.closeStreams();
  }
}
