import { computed, effect, untracked } from '@preact/signals';
import { reportUnconfirmedChange } from '@xylem/base';
import { sendChange } from '../changes.ts';
import { sites } from '../live.ts';
import { apiRequest, session } from '../session.ts';
import { Query } from '../ui/query.tsx';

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

const user = computed(() => session.value?.user);
const query = computed(() =>
  user.value === undefined ? undefined : new Query(() => postAccessCommand<Summary>({ action: 'summary' })),
);

export const accessSummary = computed(() => query.value?.value.value ?? EMPTY);

/** Sends a command of the registry's access request API. Rejects with a RequestFailedError. */
export async function postAccessCommand<Result>(command: object): Promise<Result> {
  const [path, body] = ['/api/access-requests', JSON.stringify({ command })];
  const isRead = ['summary', 'list', 'show'].includes(String(Reflect.get(command, 'action')));
  return (await (isRead ? apiRequest('POST', path, body) : sendChange(path, body)))
    .json()
    .then(reportUnconfirmedChange) as Promise<Result>;
}

/** Changes as soon as someone else grants or removes access. An administrator's list always has every node. */
const reachablePorts = computed(() =>
  (session.value?.isAdmin ? [] : (sites.value ?? []))
    .flatMap(({ nodes }) => nodes)
    .reduce((total, { ports, isInaccessible }) => total + (isInaccessible ? 0 : ports.length), 0),
);

effect(() => {
  const current = query.value;
  return untracked(() => current?.watch());
});
reachablePorts.subscribe(() => void query.peek()?.refresh());
