import { effect, signal, untracked } from '@preact/signals';
import { apiRequest, mayAudit } from './session.ts';
import { Query } from './ui/query.tsx';

const REFRESH_MS = 30_000;

/** The number of devices that wait for approval, or 0 if the user may not see them. */
export const waitingDevices = signal(0);

const query = new Query(
  async () => (await apiRequest('GET', '/api/waiting-devices')).json() as Promise<{ count: number }>,
  REFRESH_MS,
);

effect(() => void (waitingDevices.value = (mayAudit() && query.value.value?.count) || 0));
effect(() => (mayAudit() ? untracked(() => query.watch()) : undefined));
