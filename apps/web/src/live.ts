import { computed, effect, signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { buildMatrix } from '@xylem/status';
import { decode } from './calls.ts';
import type { Method } from './calls.ts';
import { sessionUrl, loadSession, session } from './session.ts';
import { buildSites } from './sites/sites.ts';

const FIRST_RETRY_MS = 500;
const LONGEST_RETRY_MS = 15_000;

/** False while the live connection is down and the displayed data may be stale. */
export const isLive = signal(true);

/** Keeps a signal updated with the latest response of a method while the tab is visible. Returns a function that unsubscribes. */
export function subscribeToMethod<Response>(
  method: Method<never, Response>,
  into: Signal<Response | undefined>,
): () => void {
  let socket: WebSocket | undefined;
  let timer = 0;
  let retryMs = FIRST_RETRY_MS;
  const open = (): void => {
    clearTimeout(timer);
    if (socket !== undefined || document.hidden) return;
    const opened = new WebSocket(sessionUrl(`/live${method.path}`));
    socket = opened;
    opened.binaryType = 'arraybuffer';
    opened.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      retryMs = FIRST_RETRY_MS;
      isLive.value = true;
      into.value = decode(method, data);
    };
    opened.onclose = () => {
      if (socket !== opened) return;
      socket = undefined;
      if (document.hidden) return;
      isLive.value = false;
      timer = window.setTimeout(() => void openAgain(), retryMs);
      retryMs = Math.min(2 * retryMs, LONGEST_RETRY_MS);
    };
  };
  /** Checks the session first, because it may have expired or its root proxy may have stopped. */
  const openAgain = async (): Promise<void> => {
    const during = timer;
    await loadSession().catch(() => undefined);
    if (timer === during) open();
  };
  const stop = (): void => {
    clearTimeout(timer);
    timer = 0;
    const closing = socket;
    socket = undefined;
    closing?.close();
  };
  const seen = (): void => (document.hidden ? stop() : open());
  document.addEventListener('visibilitychange', seen);
  window.addEventListener('online', open);
  open();
  return () => {
    document.removeEventListener('visibilitychange', seen);
    window.removeEventListener('online', open);
    stop();
  };
}

const status = signal<access.GetStatusResponse | undefined>(undefined);

/** The claims of all agents, or undefined until the first response. */
export const matrix = computed(() => status.value && buildMatrix(status.value));

/** The sites that the user can reach, or undefined until the first response. */
export const sites = computed(() => status.value && buildSites(status.value));

/** Space-separated names of the reachable root proxies. As a string, it notifies subscribers only when the set changes. */
export const proxyNames = computed(() =>
  (status.value?.proxies ?? []).flatMap(({ answered, proxy }) => (answered && proxy ? [proxy.id] : [])).join(' '),
);

effect(() => {
  if (!session.value) {
    status.value = undefined;
    return undefined;
  }
  return subscribeToMethod(AccessService.getStatus, status);
});
