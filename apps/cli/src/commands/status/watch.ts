/** `xylem status --watch`. */
import { addAbortListener, EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { AccessService } from '@xylem/wire/access';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';

/** Shows what the stream does not announce: standby tunnels, and claims for a user who is no auditor. */
const REFRESH_MS = 5_000;
/** Each request for the status asks every root proxy, so a series of changes shares one. */
const MIN_PAUSE_MS = 250;
const PAUSE_MS_PER_CHARACTER = 0.01;
const RETRY_MS = 1_000;
const TRANSIENT: readonly number[] = [STATUS.unavailable, STATUS.temporary];
/** The parts of the heading that vary with the root proxy that happens to answer. */
const ANSWERER = /^status from [^:]*|, membership revision \d+/g;
const CLEAR = '\u001b[H\u001b[J';

/**
 * Prints the status again whenever it has changed, until interrupted. Rejects if the first request fails, or if a later
 * one fails for a cause that will not pass.
 */
export async function watchStatus(
  config: ClientConfig,
  fetchText: () => Promise<string>,
  terminal: Terminal,
): Promise<never> {
  const changes = new EventEmitter();
  const stopped = new AbortController();
  let shown: string | undefined;
  void announceChanges(config, () => changes.emit('change'), stopped.signal);
  try {
    for (;;) {
      const next = once(changes, 'change', { signal: AbortSignal.timeout(REFRESH_MS) }).catch(() => undefined);
      const text = await fetchText().catch((error: unknown) => {
        if (shown === undefined || !(error instanceof CommandError) || !TRANSIENT.includes(error.status)) throw error;
        return `${error.message}\n`;
      });
      const state = text.replaceAll(ANSWERER, '');
      if (state !== shown)
        terminal.out(terminal.rows === undefined ? `${text}\n` : CLEAR + fitRows(text, terminal.rows));
      shown = state;
      await Promise.all([next, sleep(Math.max(MIN_PAUSE_MS, PAUSE_MS_PER_CHARACTER * text.length))]);
    }
  } finally {
    stopped.abort();
  }
}

/** Keeps the heading on the screen, and leaves a row for the cursor. */
function fitRows(text: string, rows: number): string {
  const lines = text.trimEnd().split('\n');
  if (lines.length < rows) return text;
  const kept = lines.slice(0, Math.max(1, rows - 2));
  return `${kept.join('\n')}\n${lines.length - kept.length} more lines; run xylem status to see all\n`;
}

/** Follows the stream through one root proxy after another. Requests for the status report any failure. */
async function announceChanges(config: ClientConfig, onChange: () => void, until: AbortSignal): Promise<void> {
  while (!until.aborted) {
    let pauseMs = REFRESH_MS;
    await withRootProxy(config, async (root) => {
      const stream = root.stream(AccessService.watchMembership);
      using _listener = addAbortListener(until, () => stream.cancel('the command has ended'));
      stream.send({});
      for await (const _message of stream) {
        pauseMs = RETRY_MS;
        onChange();
      }
    }).catch(() => undefined);
    // A root proxy of 0.8 has no such stream, and is asked again only as often as the status is.
    await sleep(pauseMs, undefined, { signal: until }).catch(() => undefined);
  }
}
