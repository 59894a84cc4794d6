import { setTimeout as delay } from 'node:timers/promises';
import { BUSY_RETRY_MS, busyPauseMs, isBusyResponse } from '@xylem/base';

/** Repeats a request with a JSON response while the registry is too busy to carry it out, as real clients do. */
export async function retryWhileBusy<Response extends { readonly body: string }>(
  send: () => Promise<Response>,
): Promise<Response> {
  const deadline = performance.now() + BUSY_RETRY_MS;
  for (;;) {
    const response = await send();
    if (!isBusyResponse(JSON.parse(response.body)) || performance.now() > deadline) return response;
    await delay(busyPauseMs(0));
  }
}
