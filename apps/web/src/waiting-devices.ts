import { effect, signal } from '@preact/signals';
import { apiRequest, mayAudit } from './session.ts';

const REFRESH_MS = 30_000;

/** The number of devices that wait for approval, or 0 if the user may not see them. */
export const waitingDevices = signal(0);

/** Updates `waitingDevices`. Keeps the previous count if the request fails. */
async function refresh(): Promise<void> {
  if (document.hidden) return;
  const response = await apiRequest('GET', '/api/waiting-devices').catch(() => undefined);
  if (response !== undefined) waitingDevices.value = ((await response.json()) as { readonly count: number }).count;
}

effect(() => {
  if (!mayAudit()) {
    waitingDevices.value = 0;
    return undefined;
  }
  const poll = (): void => void refresh().catch(() => undefined);
  const timer = setInterval(poll, REFRESH_MS);
  document.addEventListener('visibilitychange', poll);
  poll();
  return () => {
    clearInterval(timer);
    document.removeEventListener('visibilitychange', poll);
  };
});
