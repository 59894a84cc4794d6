import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Target } from '@xylem/base';
import type { Resolver } from '@xylem/net/resolve';
import type { Policy } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import type { NetworkGate } from './networks/gate.ts';
import type { OwnerGate } from './owner/gate.ts';
import type { LeafPolicyCache } from './trust/leaf-policy.ts';
import { connectNode } from './nodes/connect.ts';
import type { NodeList } from './nodes/list.ts';

export interface AppCheckDeps {
  readonly policy: Pick<LeafPolicyCache, 'latest'>;
  readonly nodes: NodeList;
  readonly networks: NetworkGate;
  readonly owner: Pick<OwnerGate, 'describeNodes'>;
  readonly resolve: Resolver | undefined;
}

const TIMEOUT_MS = 5_000;
const BATCH = 16;
/** The other outcomes say nothing about the app: the agent is overloaded, or may not connect to the address. */
const APP_FAULTS = new Set(['refused', 'unreachable', 'timed-out']);

/** Repeats `checkApps` until `signal` aborts. Never rejects. */
export async function watchApps(deps: AppCheckDeps, intervalMs: number, signal: AbortSignal): Promise<void> {
  while (await sleep(intervalMs, true, { signal, ref: false }).catch(() => false)) await checkApps(deps, signal);
}

/**
 * Opens and closes a TCP connection to each app upstream that the signed policy lists, and advertises those that fail.
 * Only a change is sent, so the checks cost a metered link nothing.
 */
export async function checkApps(deps: AppCheckDeps, signal: AbortSignal): Promise<void> {
  const [signed, { nodes }] = [deps.policy.latest(), deps];
  if (signed === undefined) return;
  const { leaf, policy } = signed;
  const describeRestriction = deps.owner.describeNodes();
  const due = policy.checkedUpstreams?.filter(({ node }) => describeRestriction(node) === undefined) ?? [];
  const failed: tunnel.FailedAppCheck[] = [];
  for (let at = 0; at < due.length; at += BATCH) {
    const batch = due.slice(at, at + BATCH).map(async (upstream) => {
      const outcome = await connect(deps, policy, { leaf, ...upstream }, signal);
      return APP_FAULTS.has(outcome) ? [{ ...upstream, outcome }] : [];
    });
    failed.push(...(await Promise.all(batch)).flat());
  }
  if (signal.aborted || isDeepStrictEqual(failed, nodes.failedAppChecks)) return;
  nodes.failedAppChecks = failed;
  nodes.onChanged();
}

/** Returns the outcome of a connection to the target. It reaches only addresses that a user's dial could reach. */
async function connect(deps: AppCheckDeps, policy: Policy, target: Target, signal: AbortSignal): Promise<string> {
  const found = deps.networks.find(target.node, target.port);
  if (found.kind !== 'listed') return found.kind;
  const { address, networks } = found;
  const isListedNode = networks === undefined;
  const request = { ...target, user: '', isListedNode, aliases: [], isRecorded: false, isSealed: false };
  const host = await deps.networks.resolve(
    { address, networks, allowsSshForwards: false },
    { policy: { ...policy, rules: [] }, request, nowMs: Date.now() },
    signal,
    TIMEOUT_MS,
  );
  if (host.kind === 'failed') return host.outcome;
  const result = await connectNode({ address: host.address, timeoutMs: TIMEOUT_MS, signal, resolve: deps.resolve });
  if (result.kind === 'failed') return result.outcome;
  result.socket.destroySoon();
  return result.kind;
}
