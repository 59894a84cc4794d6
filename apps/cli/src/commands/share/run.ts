/** Runs a share in the foreground, until a signal, a closed output or the server ends it. */
import { hashPublicationKey } from '@xylem/api';
import { escapeUnprintable } from '@xylem/base';
import { isListening } from '@xylem/leaf-agent/share';
import { exitWithSignal } from '@xylem/platform';
import { warnBeforeLoginExpiry } from '@xylem/client/access/login-expiry';
import { loadClientConfig, loadTransportSettings } from '@xylem/client/profiles/config';
import type { ConnectionFlags } from '@xylem/client/profiles/config';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { withProgress } from '@xylem/client/terminal/progress';
import { ignoreHangup, nextSignal } from '@xylem/client/terminal/signals';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { openShareKey } from './key.ts';
import { describeNoListener, formatAddress, formatRequests } from './output.ts';
import { ShareSession } from './session.ts';

export interface ShareFlags extends JsonFlag {
  readonly name?: string;
  readonly under?: string;
  readonly to?: string[];
  readonly key?: boolean;
  readonly newKey?: boolean;
  readonly public?: boolean;
}

/** Rejects with a CommandError, or exits with the signal that ended the share. */
export async function runShare(
  port: number,
  flags: ShareFlags,
  connection: ConnectionFlags,
  terminal: Terminal,
): Promise<void> {
  const config = loadClientConfig(connection);
  const note = (text: string): void => terminal.note(nameProfileInRemedies(text, config.identityDir));
  const { name = String(port), under: domain = '', to: audience = [], newKey = false } = flags;
  const key = flags.key === true || newKey ? await openShareKey(config.identityDir, name, newKey) : undefined;
  const keyHash = key && hashPublicationKey(key.secret);
  let isShown = false;
  const session = new ShareSession({
    config,
    transport: loadTransportSettings(connection),
    wanted: { port, name, domain, audience, keyHash, isPublic: flags.public === true },
    note,
    onRequests: (log) => (isShown ? terminal.out(formatRequests(log, port, flags)) : undefined),
  });
  const serve = async (): Promise<never> => {
    const [{ share, warnings }, hasListener] = await Promise.all([
      withProgress('starting the share', session.start()),
      isListening(port),
    ]);
    key?.save();
    terminal.out(formatAddress(share, key?.secret, flags));
    isShown = true;
    const noListener = `${describeNoListener(port)}; visitors get an error page until you start your server`;
    for (const text of hasListener ? warnings : [...warnings, noListener])
      note(`warning: ${escapeUnprintable(text)}\n`);
    warnBeforeLoginExpiry(session.login, note);
    return session.keepAlive();
  };
  // A closing terminal may send SIGHUP several times, and the repeats must not interrupt the end of the share.
  ignoreHangup();
  const outputError = new Promise<NodeJS.ErrnoException>((resolve) => process.stdout.on('error', resolve));
  const cause = await Promise.race([nextSignal(), outputError, serve()]).finally(() => {
    isShown = false;
    return session.end();
  });
  if (cause instanceof Error) {
    // The reader closed the pipe, as `head` does. That is not an error.
    if (cause.code === 'EPIPE') process.exit();
    throw new CommandError(STATUS.failed, `cannot write to standard output: ${cause.message}`);
  }
  process.removeAllListeners(cause);
  exitWithSignal(cause);
}
