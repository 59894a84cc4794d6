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
const RETRY_MS = 1_000;
const CLEAR = '\u001b[H\u001b[J';

/**
 * Prints the status again whenever it has changed, until interrupted. Rejects if the first request fails, or if a later
 * one fails for another cause than an unavailable root proxy.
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
        if (shown === undefined || !(error instanceof CommandError) || error.status !== STATUS.unavailable) throw error;
        return `${error.message}\n`;
      });
      if (text !== shown) terminal.out(terminal.rows === undefined ? `${text}\n` : `${CLEAR}${text}`);
      shown = text;
      await next;
    }
  } finally {
    stopped.abort();
  }
}

/** Follows the stream through one root proxy after another. Requests for the status report any failure. */
async function announceChanges(config: ClientConfig, onChange: () => void, until: AbortSignal): Promise<void> {
  while (!until.aborted) {
    await withRootProxy(config, async (root) => {
      const stream = root.stream(AccessService.watchMembership);
      using _listener = addAbortListener(until, () => stream.cancel('the command has ended'));
      stream.send({});
      for await (const _message of stream) onChange();
    }).catch(() => undefined);
    onChange();
    await sleep(RETRY_MS, undefined, { signal: until }).catch(() => undefined);
  }
}
