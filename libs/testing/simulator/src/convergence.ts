import { decodeClaim, decodeMember, MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END, SITE_PREFIX } from '@xylem/discovery';
import type { KeyValue } from '@xylem/store/types';
import type { AgentProcess } from './agent-process.ts';
import type { ProxyProcess } from './proxy-process.ts';
import type { SimulatedDeployment } from './world.ts';

const SETTLED: ReadonlySet<string> = new Set(['claimed', 'standby']);

/** Returns the reason why a healed deployment has not converged, or undefined if all liveness guarantees hold. */
export function checkConvergence(world: SimulatedDeployment): string | undefined {
  const live = world.liveProxies();
  const names = live.map((proxy) => proxy.id as string).sort();
  const bound = [...world.siteProxies.values()].filter(({ host, isDraining }) => host.alive && !isDraining);
  const listBound = (leaf: string): string[] => bound.filter(({ site }) => site === leaf).map(({ id }) => id);
  return (
    first(world.proxies.values(), checkDrainFinished) ??
    first(live, (proxy) => checkProxy(world, proxy, names)) ??
    first(world.agents.values(), (agent) => checkAgentRevision(world, agent) ?? checkAgent(agent, names)) ??
    first(bound, (proxy) => checkProxy(world, proxy, [proxy.id])) ??
    first(world.agents.values(), ({ sites, leaf }) => sites && checkAgent(sites, listBound(leaf))) ??
    checkStore(world, [...live, ...bound])
  );
}

function first<T>(items: Iterable<T>, check: (item: T) => string | undefined): string | undefined {
  for (const item of items) {
    const reason = check(item);
    if (reason !== undefined) return reason;
  }
  return undefined;
}

/** Checks that a draining root proxy has exited. */
function checkDrainFinished(proxy: ProxyProcess): string | undefined {
  const isLeaving = proxy.host.alive && proxy.root?.status().draining === true;
  return isLeaving ? `${proxy.id} has not left yet` : undefined;
}

function checkProxy(world: SimulatedDeployment, proxy: ProxyProcess, names: readonly string[]): string | undefined {
  const status = proxy.root?.status();
  if (status === undefined || !status.registryConnected) return `${proxy.id} has no registry`;
  const known = (proxy.link?.view()?.snapshot().proxies ?? []).map(({ id }) => id as string).sort();
  if (known.join() !== names.join()) return `${proxy.id} has members (${known.join()}), expected (${names.join()})`;
  if (status.unrecorded > 0) return `${proxy.id} has ${String(status.unrecorded)} claims that are not recorded`;
  const dead = proxy.tunnelEnds().find(({ end }) => end.peerDiedAt !== undefined);
  if (dead !== undefined) return `${proxy.id} still has a tunnel from dead agent ${dead.agent}`;
  const running = [...world.agents.values()].filter((agent) => agent.discovery !== undefined);
  const leaves = running.map((agent) => agent.leaf).filter((leaf) => leaf === (proxy.site ?? leaf));
  return first(new Set(leaves), (leaf) => checkClaimHeld(world, proxy, leaf));
}

/** Checks L1: an agent of the leaf cluster holds the claim, and the agent and the root proxy agree on that. */
function checkClaimHeld(world: SimulatedDeployment, proxy: ProxyProcess, leaf: string): string | undefined {
  const claim = proxy.root?.status().tunnels.find((tunnel) => tunnel.leaf === leaf && tunnel.state === 'claimed');
  if (claim === undefined) return `${proxy.id} is not claimed by ${leaf}`;
  const agent = [...world.agents.values()].find((candidate) => candidate.agent === claim.agent);
  const discovery = (proxy.site === undefined ? agent : agent?.sites)?.discovery;
  const entry = discovery?.status().entries.find((candidate) => candidate.proxy === proxy.id);
  if (entry?.state === 'claimed' && entry.tunnel === claim.tunnel) return undefined;
  return `${proxy.id} has holder ${claim.agent}, but that agent reports ${entry?.state ?? 'nothing'}`;
}

/** Checks that the agent knows exactly the live root proxies and is the holder or a standby at each. */
function checkAgent(agent: AgentProcess, live: readonly string[]): string | undefined {
  const status = agent.discovery?.status();
  if (status === undefined) return undefined;
  const { name } = agent.host;
  const dead = agent.tunnelEnds().find(({ end }) => end.peerDiedAt !== undefined);
  if (dead !== undefined) return `${name} still has a tunnel to dead root proxy ${dead.proxy}`;
  const known = status.entries.filter(({ state }) => state !== 'gone');
  const missing = live.find((proxy) => !known.some((entry) => entry.proxy === proxy && SETTLED.has(entry.state)));
  if (missing !== undefined) return `${name} is neither holder nor standby at ${missing}`;
  const departed = known.find(({ proxy }) => !live.includes(proxy));
  return departed === undefined
    ? undefined
    : `${name} still lists departed root proxy ${departed.proxy} as ${departed.state}`;
}

/**
 * Returns the reason why convergence may legitimately take longer, or undefined if there is none:
 *
 * - An agent knows a dead root proxy only as unregistered. No snapshot covers it, so it expires after three minutes.
 * - The load balancer's health checks lag, so an agent without tunnels reaches a live root proxy only by chance.
 * - A gossip message was lost. It is repeated within a minute.
 */
export function findConvergenceDelay(world: SimulatedDeployment): string | undefined {
  const [stale] = world.balancer.policy === 'stale-health' ? world.staleBackends() : [];
  if (stale !== undefined) return `the load balancer considers dead host ${stale} healthy`;
  const newest = Math.max(...world.liveProxies().map(({ root }) => Number(root?.status().revision ?? 0n)));
  return first(world.agents.values(), (agent) => {
    if (agent.discovery !== undefined && Number(agent.discovery.status().revision ?? 0n) < newest)
      return `${agent.host.name} has missed a gossip message`;
    const known = agent.discovery?.status().entries.filter(({ state }) => state !== 'gone') ?? [];
    const unregistered = known.find(({ proxy }) => {
      const isGone = !world.instances(proxy).some(({ host }) => host.alive);
      return isGone && agent.metUnregistered.has(proxy);
    });
    return unregistered && `${agent.host.name} knows ${unregistered.proxy} only as unregistered`;
  });
}

/** Checks that the agent's revision is not ahead of the store's. */
function checkAgentRevision(world: SimulatedDeployment, agent: AgentProcess): string | undefined {
  const revision = agent.discovery?.status().revision;
  if (revision === undefined) return undefined;
  if (revision <= world.store.store.revision) return undefined;
  return `${agent.host.name} is at revision ${String(revision)}`;
}

/** Checks S4: the store's members, sessions, claims and tokens exactly match the running processes. */
function checkStore(world: SimulatedDeployment, live: readonly ProxyProcess[]): string | undefined {
  const left = new Map(world.store.list(MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END).map((kv) => [kv.key, kv]));
  for (const proxy of live) {
    const reason = removeProxyRecords(left, proxy);
    if (reason !== undefined) return reason;
  }
  const [rest] = left.keys();
  return rest === undefined ? undefined : `${rest} is in the store but belongs to no live process`;
}

/** Removes the root proxy's records from `left`. Returns an error message if one is missing or wrong. */
function removeProxyRecords(left: Map<string, KeyValue>, proxy: ProxyProcess): string | undefined {
  const status = proxy.root?.status();
  if (status === undefined) return undefined;
  const prefix = proxy.site === undefined ? MEMBERSHIP_PREFIX : SITE_PREFIX;
  const member = left.get(`${prefix}proxies/${proxy.id}`);
  const own = status.incarnation as bigint;
  if (member?.createRevision !== own) {
    return `${proxy.id} is registered at ${String(member?.createRevision ?? 'nothing')}, but reports ${String(own)}`;
  }
  left.delete(member.key);
  if (decodeMember(member.value)?.attendance === undefined) return `${proxy.id} has no session in the store`;
  for (const { leaf, token, state, agent } of status.tunnels) {
    if (state !== 'claimed') continue;
    const key = `${prefix}claims/${leaf}/${proxy.id}`;
    const kv = left.get(key);
    const recorded: string | undefined = decodeClaim(kv?.value ?? '')?.agent;
    if (kv?.createRevision !== (token as bigint) || recorded !== agent)
      return `${key} is held by ${agent} with token ${String(token)}, but the store does not match`;
    left.delete(key);
  }
  return undefined;
}
