import { computed, effect, signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { buildMatrix } from '@xylem/status';
import { decode } from './calls.ts';
import type { Method } from './calls.ts';
import { atHome, restore, session } from './session.ts';
import { sitesOf } from './sites/sites.ts';

const FIRST_RETRY_MS = 500;
const LONGEST_RETRY_MS = 15_000;

/** Whether what is shown is what is true now. */
export const isLive = signal(true);

/**
 * Keeps a signal at the newest answer of a method that takes an empty request, while the page can be seen. Returns the way to stop.
 */
export function follow<Response>(method: Method<never, Response>, into: Signal<Response | undefined>): () => void {
  let socket: WebSocket | undefined;
  let timer = 0;
  let retryMs = FIRST_RETRY_MS;
  const open = (): void => {
    clearTimeout(timer);
    if (socket !== undefined || document.hidden) return;
    const opened = new WebSocket(atHome(`/live${method.path}`));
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
  /** The root proxy may have gone, or the session be over. */
  const openAgain = async (): Promise<void> => {
    const during = timer;
    await restore().catch(() => undefined);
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

/** Who holds which claim; undefined until the first answer. */
export const matrix = computed(() => status.value && buildMatrix(status.value));

/** What the user may reach; undefined until the first answer. */
export const sites = computed(() => status.value && sitesOf(status.value));

/** Names of the root proxies that answer, with spaces between. Changes when one comes or goes. */
export const proxyNames = computed(() =>
  (status.value?.proxies ?? []).flatMap(({ answered, proxy }) => (answered && proxy ? [proxy.id] : [])).join(' '),
);

effect(() => {
  if (!session.value) {
    status.value = undefined;
    return undefined;
  }
  return follow(AccessService.getStatus, status);
});
