import { effect, signal } from '@preact/signals';
import { reportUnconfirmedChange } from '@xylem/base';
import { sendChange } from '../changes.ts';
import { apiRequest, session } from '../session.ts';

/** A node for which the user can request access, or additional privileges. */
export interface NodeOnRequest {
  /** Full node name in the form `<node>.<site>`. */
  readonly name: string;
  readonly ports: readonly string[];
  readonly maxDuration: string;
  /** The node's labels as `key=value`. */
  readonly labels: readonly string[];
  /** The accounts, roles or groups that an approval adds. */
  readonly privileges: readonly string[];
}

interface Summary {
  /** Number of requests that the user can approve. */
  readonly pending: number;
  readonly requestable: readonly NodeOnRequest[];
  /** The rules that the user can request. */
  readonly rules: readonly { readonly name: string; readonly labels: string; readonly maxDuration: string }[];
  /** The user's approved requests. */
  readonly approved: readonly { readonly id: string; readonly target: string; readonly expiresAt: string }[];
}

const EMPTY: Summary = { pending: 0, requestable: [], rules: [], approved: [] };
const REFRESH_MS = 15_000;

export const accessSummary = signal(EMPTY);

/** Sends a command of the registry's access request API. Rejects with a RequestFailedError. */
export async function postAccessCommand<Result>(command: object): Promise<Result> {
  const [path, body] = ['/api/access-requests', JSON.stringify({ command })];
  const isRead = ['summary', 'list', 'show'].includes(String(Reflect.get(command, 'action')));
  return (await (isRead ? apiRequest('POST', path, body) : sendChange(path, body)))
    .json()
    .then(reportUnconfirmedChange) as Promise<Result>;
}

/** Reloads the access summary. If the request fails, the previous summary is kept. */
export async function refreshAccessSummary(): Promise<void> {
  if (document.hidden) return;
  accessSummary.value = await postAccessCommand<Summary>({ action: 'summary' }).catch(() => accessSummary.peek());
}

effect(() => {
  if (!session.value) {
    accessSummary.value = EMPTY;
    return undefined;
  }
  const refresh = (): void => void refreshAccessSummary();
  const timer = setInterval(refresh, REFRESH_MS);
  document.addEventListener('visibilitychange', refresh);
  refresh();
  return () => {
    clearInterval(timer);
    document.removeEventListener('visibilitychange', refresh);
  };
});
