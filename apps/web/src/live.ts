import { computed, effect, signal, useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { AccessService } from '@xylem/wire/access';
import { nextBackoffMs } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import { useEffect } from 'preact/hooks';
import { decode } from './calls.ts';
import type { Method } from './calls.ts';
import { sessionUrl, loadSession, mayAudit, session } from './session.ts';
import { buildSites } from './sites/sites.ts';
import { TypingPause } from './typing-pause.ts';

const RETRY = { minMs: 500, maxMs: 15_000 };
/**
 * Updates above this size are deferred while the user types, because decoding and sorting them delays keystrokes
 * noticeably.
 */
const LARGE_UPDATE_BYTES = 100_000;

/** False while the live connection is down and the displayed data may be stale. */
export const isLive = signal(true);

/** Keeps a signal updated with the latest response of a method while the tab is visible. Returns a function that unsubscribes. */
function subscribeToMethod<Response>(method: Method<never, Response>, into: Signal<Response | undefined>): () => void {
  let socket: WebSocket | undefined;
  let timer = 0;
  let retryMs = RETRY.minMs;
  const typing = new TypingPause();
  const onKeyDown = (): void => typing.noteKeystroke();
  const open = (): void => {
    clearTimeout(timer);
    if (socket !== undefined || document.hidden) return;
    const opened = new WebSocket(sessionUrl(`/live${method.path}`));
    socket = opened;
    opened.binaryType = 'arraybuffer';
    opened.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      retryMs = RETRY.minMs;
      isLive.value = true;
      const apply = (): void => void (into.value = decode(method, data));
      if (data.byteLength > LARGE_UPDATE_BYTES) return typing.run(apply);
      typing.cancel();
      apply();
    };
    opened.onclose = () => {
      if (socket !== opened) return;
      socket = undefined;
      if (document.hidden) return;
      isLive.value = false;
      timer = window.setTimeout(() => void openAgain(), retryMs);
      retryMs = nextBackoffMs(retryMs, RETRY);
    };
  };
  /** Reconnects after checking the session, which may have expired or been lost when its root proxy stopped. */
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
  window.addEventListener('keydown', onKeyDown, { capture: true });
  open();
  return () => {
    document.removeEventListener('visibilitychange', seen);
    window.removeEventListener('online', open);
    window.removeEventListener('keydown', onKeyDown, { capture: true });
    typing.cancel();
    stop();
  };
}

/** Returns the latest response of a method, for as long as the calling component is mounted. */
export function useLive<Response>(method: Method<never, Response>): Signal<Response | undefined> {
  const response = useSignal<Response | undefined>(undefined);
  useEffect(() => subscribeToMethod(method, response), [method, response]);
  return response;
}

const seesAllMachines = computed(mayAudit);

export const machineList = signal<access.ListMachinesResponse | undefined>(undefined);

/** The sites that the user can reach, or undefined until the first response. */
export const sites = computed(() => machineList.value && buildSites(machineList.value, seesAllMachines.value));

/** Number of machines that did not fit in the response. */
export const omittedMachines = computed(() => machineList.value?.leftOut ?? 0);

/**
 * Space-separated names of the reachable root proxies. The value is a string, so that subscribers are notified only
 * when the names change.
 */
export const proxyNames = computed(() =>
  (machineList.value?.proxies ?? []).flatMap(({ answered, name }) => (answered ? [name] : [])).join(' '),
);

/** Names of the root proxies that did not respond to the session's root proxy. */
export const unresponsiveProxies = computed(() =>
  (machineList.value?.proxies ?? []).flatMap(({ answered, name }) => (answered ? [] : [name])),
);

computed(() => session.value?.user).subscribe(() => (machineList.value = undefined));
effect(() => (session.value ? subscribeToMethod(AccessService.listMachines, machineList) : undefined));
