import { idleDeadAfterMs } from '@xylem/discovery';
import type { AgentProcess } from './agent-process.ts';
import { LIVENESS } from './messages.ts';
import { DeadlineChecks } from './deadline-checks.ts';
import type { ProxyProcess } from './proxy-process.ts';
import { StoreChecks } from './store-checks.ts';
import type { SimulatedDeployment } from './world.ts';

/** Guarantee L6: a wanted root proxy is dialled within this time, which is the maximum backoff plus one tick. */
const DIAL_DUE_MS = 8_001;
/** Guarantee S4: a holder on a dead host loses its claim within this time, allowing for clock drift. */
const LOST_HOLDER_MS = idleDeadAfterMs(LIVENESS) * 1.001;
/** The same limit for a root proxy that was paused, which sends one more PING first. */
const LOST_HOLDER_AFTER_PAUSE_MS = LIVENESS.deadAfterMs + idleDeadAfterMs(LIVENESS);

/** Checks the safety guarantees after each step, for the processes that ran since the previous check. */
export class Checkers {
  readonly #world: SimulatedDeployment;
  readonly #store: StoreChecks;
  readonly #prompt: DeadlineChecks;
  readonly #turns = new Map<ProxyProcess | AgentProcess, number>();

  constructor(world: SimulatedDeployment) {
    this.#world = world;
    this.#store = new StoreChecks(world);
    this.#prompt = new DeadlineChecks(world, this.#store);
  }

  afterStep(): void {
    if (this.#world.trace.violation !== undefined) return;
    this.#store.afterStep();
    for (const proxy of this.#world.proxies.values()) {
      if (this.#moved(proxy)) this.#checkProxy(proxy);
    }
    for (const agent of this.#world.agents.values()) {
      if (this.#moved(agent)) this.#checkAgent(agent);
    }
  }

  /** Checks the time-bounded guarantees. Call it about every 250 ms. */
  poll(calm: boolean): void {
    if (this.#world.trace.violation === undefined) this.#prompt.poll(calm);
  }

  #moved(process: ProxyProcess | AgentProcess): boolean {
    if (this.#turns.get(process) === process.host.turns) return false;
    this.#turns.set(process, process.host.turns);
    return true;
  }

  #checkProxy(proxy: ProxyProcess): void {
    const { root } = proxy;
    if (root === undefined || proxy.host.paused) return;
    root.checkInvariants();
    this.#checkClaims(proxy);
    this.#store.checkTokens(proxy);
    this.#checkHolders(proxy);
  }

  /** Checks S1: no standby or waiting tunnel was sent a grant. The core itself asserts that holders are unique. */
  #checkClaims(proxy: ProxyProcess): void {
    const states = new Map(proxy.root?.status().tunnels.map(({ tunnel, state }) => [tunnel, state]));
    for (const { id, granted } of proxy.tunnelEnds()) {
      const state = states.get(id);
      if (granted && (state === 'standby' || state === 'waiting'))
        proxy.host.fail('S1', `granted the claim to ${id}, whose state is ${state}`);
    }
  }

  /** Checks S4: a closed tunnel holds no claim, and a dead holder is detected in time. */
  #checkHolders(proxy: ProxyProcess): void {
    const ends = new Map(proxy.tunnelEnds().map((tunnel) => [tunnel.id, tunnel.end]));
    for (const { tunnel, state } of proxy.root?.status().tunnels ?? []) {
      const end = ends.get(tunnel);
      if (end === undefined)
        return proxy.host.fail('S4', `still lists ${tunnel} as ${state} although its connection has closed`);
      const { peerDiedAt } = end;
      if (peerDiedAt === undefined) continue;
      const silentMs = this.#world.now - peerDiedAt;
      if (silentMs > (proxy.host.everPaused ? LOST_HOLDER_AFTER_PAUSE_MS : LOST_HOLDER_MS))
        proxy.host.fail('S4', `still lists ${tunnel}, whose process died ${silentMs.toFixed(0)} ms ago`);
    }
  }

  #checkAgent(agent: AgentProcess): void {
    const { discovery } = agent;
    if (discovery === undefined || agent.host.paused) return;
    const { wanted, dialsInFlight, nextDialAt, problem } = discovery.status();
    // Guarantee L6: the agent never gets stuck.
    if (
      wanted > 0 &&
      dialsInFlight === 0 &&
      problem === undefined &&
      (nextDialAt === undefined || nextDialAt > agent.host.now() + DIAL_DUE_MS)
    ) {
      agent.host.fail(
        'L6',
        `wants ${String(wanted)} proxies, and its next dial is ${nextDialAt === undefined ? 'never' : 'too late'}`,
      );
    }
    this.#checkKnowledge(agent);
  }

  /** Checks L6: despite reordered gossip, an agent at a revision knows every current member registered by then. */
  #checkKnowledge(agent: AgentProcess): void {
    const status = agent.discovery?.status();
    if (status?.revision === undefined) return;
    const { revision } = status;
    if (revision > this.#world.store.store.revision) {
      return agent.host.fail('L6', `is at revision ${String(revision)}, which the store never had`);
    }
    const known = new Map(status.entries.map((entry) => [entry.proxy as string, entry.state]));
    for (const [proxy, { createRevision }] of this.#store.members) {
      // A restored record counts as registered only from the restore.
      if (createRevision > revision || this.#world.store.restoredAt > revision) continue;
      const state = known.get(proxy);
      if (state === undefined || state === 'gone') {
        agent.host.fail(
          'L6',
          `at revision ${String(revision)} considers ${proxy} ${state ?? 'unknown'}, registered since ${String(createRevision)}`,
        );
      }
    }
  }
}
