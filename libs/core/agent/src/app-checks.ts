import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import type { Target } from '@xylem/base';
import { systemResolver } from '@xylem/net/resolve';
import type { Resolver } from '@xylem/net/resolve';
import type { Policy } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import type { NetworkGate } from './networks/gate.ts';
import type { OwnerGate } from './owner/gate.ts';
import type { LeafPolicyCache } from './trust/leaf-policy.ts';
import { connectNode, resolveChecked } from './nodes/connect.ts';
import type { NodeAddress, NodeList } from './nodes/list.ts';
import { hasTcpListener, hasUnixListener } from './nodes/local-listener.ts';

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
 * Checks that each app upstream that the signed policy lists accepts connections, and advertises those that do not.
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
    const batch = due.slice(at, at + BATCH).map(async ({ serverName, ...upstream }) => {
      const address = await locate(deps, policy, { leaf, ...upstream }, signal);
      const outcome = typeof address === 'string' ? address : await check(address, serverName, signal);
      return APP_FAULTS.has(outcome) ? [{ ...upstream, outcome }] : [];
    });
    failed.push(...(await Promise.all(batch)).flat());
  }
  if (signal.aborted || isDeepStrictEqual(failed, nodes.failedAppChecks)) return;
  nodes.failedAppChecks = failed;
  nodes.onChanged();
}

/** Returns the resolved address that a user's dial to the target would reach, or the outcome with which it would fail. */
async function locate(
  deps: AppCheckDeps,
  policy: Policy,
  target: Target,
  signal: AbortSignal,
): Promise<NodeAddress | string> {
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
  if ('path' in host.address) return host.address;
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
  const resolved = await resolveChecked(host.address, deps.resolve ?? systemResolver, deadline);
  return 'kind' in resolved ? resolved.outcome : { ...host.address, resolved };
}

/** Returns the outcome of a connection to the address. It connects only if it finds no listener on this machine. */
async function check(address: NodeAddress, serverName: string | undefined, signal: AbortSignal): Promise<string> {
  if (await ('path' in address ? hasUnixListener(address.path) : hasTcpListener(address.resolved ?? [], address.port)))
    return 'connected';
  const result = await connectNode({ address, timeoutMs: TIMEOUT_MS, signal });
  if (result.kind === 'failed') return result.outcome;
  if (serverName === undefined) result.socket.destroySoon();
  else await closeAfterHandshake(result.socket, serverName);
  return result.kind;
}

/** HTTPS servers log a connection that closes before its handshake as an error. A failed handshake is ignored. */
function closeAfterHandshake(socket: Socket, serverName: string): Promise<void> {
  // No data is sent, so the certificate need not be trusted.
  const tls = connectTls({
    socket,
    rejectUnauthorized: false,
    ...(isIP(serverName) === 0 && { servername: serverName }),
  });
  const timer = setTimeout(() => tls.destroy(), TIMEOUT_MS);
  tls.on('error', () => tls.destroy()).once('secureConnect', () => tls.end().resume());
  return new Promise((resolve) => {
    tls.once('close', () => {
      clearTimeout(timer);
      resolve();
    });
  });
}
