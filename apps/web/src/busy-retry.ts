import { BUSY_RETRY_MS, busyPauseMs, isBusyResponse } from '@xylem/base';

const RETRY_TIMEOUT_MS = 15_000;

/** Like `fetch`, but repeats the request while the registry is busy. `options.signal` applies to the first attempt. */
export async function fetchWithBusyRetry(url: string, options: RequestInit): Promise<Response> {
  const deadline = performance.now() + BUSY_RETRY_MS;
  let response = await fetch(url, options);
  while (performance.now() < deadline && (await isBusy(response))) {
    await new Promise((resolve) => setTimeout(resolve, busyPauseMs(Math.random())));
    response = await fetch(url, { ...options, signal: AbortSignal.timeout(RETRY_TIMEOUT_MS) });
  }
  return response;
}

async function isBusy(response: Response): Promise<boolean> {
  if (response.status !== 503) return false;
  const body = response.clone().json();
  return body.then(isBusyResponse, () => false);
}
