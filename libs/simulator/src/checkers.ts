import { quietDeadAfterMs } from '@xylem/control';
import type { AgentProcess } from './agent-process.ts';
import { LIVENESS } from './messages.ts';
import { PromptChecks } from './prompt-checks.ts';
import type { ProxyProcess } from './proxy-process.ts';
import { StoreChecks } from './store-checks.ts';
import type { World } from './world.ts';

/** L6: something wanted means that a dial is due within this. The ceiling of the backoff, and one turn of the clock. */
const DIAL_DUE_MS = 8_001;
/** S4: a holder whose host is lost loses its claim after that much silence; clocks drift. */
const LOST_HOLDER_MS = quietDeadAfterMs(LIVENESS) * 1.001;
/** Whoever was stopped itself asks once more before it blames. */
const LOST_HOLDER_AFTER_PAUSE_MS = LIVENESS.deadAfterMs + quietDeadAfterMs(LIVENESS);

/** Checks the safety promises after each step, on what changed since the last look. */
export class Checkers {
  readonly #world: World;
  readonly #store: StoreChecks;
  readonly #prompt: PromptChecks;
  readonly #turns = new Map<ProxyProcess | AgentProcess, number>();

  constructor(world: World) {
    this.#world = world;
    this.#store = new StoreChecks(world);
    this.#prompt = new PromptChecks(world, this.#store);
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

  /** Promises with a time; to be called every quarter of a second or so. */
  look(calm: boolean): void {
    if (this.#world.trace.violation === undefined) this.#prompt.look(calm);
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

  /** S1: nobody was told to hold a claim that is another's. That no claim has two holders the core asserts itself. */
  #checkClaims(proxy: ProxyProcess): void {
    const states = new Map(proxy.root?.status().tunnels.map(({ tunnel, state }) => [tunnel, state]));
    for (const { id, granted } of proxy.tunnelEnds()) {
      const state = states.get(id);
      if (granted && (state === 'standby' || state === 'waiting'))
        proxy.host.fail('S1', `told ${id} that the claim is its own, which is only ${state}`);
    }
  }

  /** S4: a tunnel that ended holds nothing, and a holder whose process is gone is found out in time. */
  #checkHolders(proxy: ProxyProcess): void {
    const ends = new Map(proxy.tunnelEnds().map((tunnel) => [tunnel.id, tunnel.end]));
    for (const { tunnel, state } of proxy.root?.status().tunnels ?? []) {
      const end = ends.get(tunnel);
      if (end === undefined) return proxy.host.fail('S4', `keeps ${tunnel} as ${state}, whose connection has ended`);
      const { peerDiedAt } = end;
      if (peerDiedAt === undefined) continue;
      const silentMs = this.#world.now - peerDiedAt;
      if (silentMs > (proxy.host.everPaused ? LOST_HOLDER_AFTER_PAUSE_MS : LOST_HOLDER_MS))
        proxy.host.fail('S4', `keeps ${tunnel}, whose process died ${silentMs.toFixed(0)} ms ago`);
    }
  }

  #checkAgent(agent: AgentProcess): void {
    const { brain } = agent;
    if (brain === undefined || agent.host.paused) return;
    const { wanted, dialsInFlight, nextDialAt, problem } = brain.status();
    // L6: no stuck state.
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

  /** L6: whoever knows a revision knows every proxy that was registered by then and still is: nothing is forgotten for gossip's order. */
  #checkKnowledge(agent: AgentProcess): void {
    const status = agent.brain?.status();
    if (status?.revision === undefined) return;
    const { revision } = status;
    if (revision > this.#world.store.store.revision) {
      return agent.host.fail('L6', `believes in revision ${String(revision)}, which the store never had`);
    }
    const known = new Map(status.entries.map((entry) => [entry.proxy as string, entry.state]));
    for (const [proxy, { createRevision }] of this.#store.members) {
      // What a backup brought back is there since the restore.
      if (createRevision > revision || this.#world.store.restoredAt > revision) continue;
      const state = known.get(proxy);
      if (state === undefined || state === 'gone') {
        agent.host.fail(
          'L6',
          `at revision ${String(revision)} takes ${proxy} for ${state ?? 'unknown'}, registered since ${String(createRevision)}`,
        );
      }
    }
  }
}
