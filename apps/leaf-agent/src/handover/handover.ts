/**
 * Hands an agent's connections to its next process. docs/internals/decisions/handover.md explains the design.
 *
 * The new process collects the parked connections once it has its first signed policy, and serves no dial until then. A
 * process that cannot start or connect therefore never touches the connections, and restored connections are always
 * checked against a current policy.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { DialReplayCache } from '@xylem/agent/trust/dial-authenticator';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { errorMessage } from '@xylem/base';
import { RESUME_TIMEOUT_MS } from '@xylem/connection';
import { withDeadline } from '@xylem/net';
import { SocketParker, collectParked } from '@xylem/net/node-internals';
import type { Parked } from '@xylem/net/node-internals';
import { EVENT, METRIC } from '@xylem/service';
import type { CounterBy, Telemetry } from '@xylem/service';
import { LAST_SEGMENTS_MS } from '../tunnel/agent-tunnel.ts';
import { NOT_HANDED_OVER, finishClosing, parkConnections, resetUnparkable, restoreConnection } from './connections.ts';
import type { ConnectionTables } from './connections.ts';
import { ParkedMarker } from './parked-marker.ts';
import { findPrivatePath } from './socket.ts';
import type { HandoverSocket } from './socket.ts';
import { decodeState, encodeState } from './state.ts';
import type { DeploymentIdentity, ParkedConnection } from './state.ts';

export interface AgentHandoverDeps {
  readonly socket: HandoverSocket;
  readonly identityDirectory: string;
  /** The agent, as `site/name`. */
  readonly agent: string;
  readonly deployment: () => DeploymentIdentity;
  /** Whether the agent has permanently stopped offering a node's port. */
  readonly isRemoved: (node: string, port: number) => boolean;
  readonly tables: ConnectionTables;
  readonly recordingsFinished: () => Promise<unknown>;
  readonly policy: LeafPolicyCache;
  readonly dials: DialReplayCache;
  readonly telemetry: Pick<Telemetry, 'log' | 'metrics'>;
}

/** How long a dial waits for the first policy. A denied dial waits equally long for a newer policy. */
const POLICY_WAIT_MS = 1_000;
const POLL_MS = 50;

/** Resets the parked connections. Never rejects, because an unusable handover socket cannot hold any connections. */
export async function discardParked(socket: HandoverSocket, identityDirectory: string): Promise<void> {
  try {
    const { sockets } = await collectParked(socket.fd, findPrivatePath(socket));
    for (const parked of sockets.values()) parked.reset();
  } catch {
    // The agent logs the cause when it starts.
  }
  new ParkedMarker(identityDirectory).clear();
}

export class AgentHandover {
  readonly #deps: AgentHandoverDeps;
  readonly #path: string;
  readonly #marker: ParkedMarker;
  readonly #outcomes: CounterBy<'restored' | 'reset'>;
  readonly #expiry: NodeJS.Timeout;
  #collection: Promise<void> | undefined;
  #isCollected = false;
  #isLeaving = false;

  private constructor(deps: AgentHandoverDeps, path: string) {
    this.#deps = deps;
    this.#path = path;
    this.#marker = new ParkedMarker(deps.identityDirectory);
    this.#outcomes = deps.telemetry.metrics.counterBy(METRIC.handoverConnections, ['restored', 'reset']);
    const late = (): void => void this.#collect(`the agent did not connect within ${RESUME_TIMEOUT_MS / 1_000} s`);
    this.#expiry = setTimeout(late, this.#marker.leftMs ?? RESUME_TIMEOUT_MS).unref();
    deps.policy.onUpdate(() => void this.#collect());
  }

  /** Returns undefined, and logs why, if the socket cannot be used. The agent then drains when it is restarted. */
  static open(deps: AgentHandoverDeps): AgentHandover | undefined {
    try {
      return new AgentHandover(deps, findPrivatePath(deps.socket));
    } catch (error) {
      const detail = `connections will not outlive a restart: ${errorMessage(error)}`;
      deps.telemetry.log.warn(EVENT.handoverFailed, { detail });
      return undefined;
    }
  }

  /**
   * Resolves with whether dials may be served. The previous process's connections and used nonces must be collected
   * first.
   */
  async admitsDials(): Promise<boolean> {
    if (this.#collection === undefined) await this.#deps.policy.waitForUpdate(POLICY_WAIT_MS);
    await this.#collection;
    return this.#isCollected;
  }

  /** Resets whatever is still parked, because the agent is stopping. */
  discard(): Promise<void> {
    return this.#collect('the agent was stopped');
  }

  /**
   * Resolves with whether this process can keep serving its sessions after `park`. A session is a connection whose
   * protocol the agent terminates.
   */
  prepareRetirement(): Promise<boolean> {
    return this.#deps.tables.retirement.listen().then(
      () => true,
      (error: unknown) => this.#warn('recorded, database and kubectl sessions will be closed', error) ?? false,
    );
  }

  /**
   * Parks all connections. Resolves with false, and leaves the tunnels open, if the handover socket cannot be reached.
   *
   * @param waitMs How long to wait for sessions to finish. To leave them running in this process, call
   * `prepareRetirement` first and pass `keep`.
   * @param closeTunnels Closes the tunnels, so that no more dials are served.
   */
  async park(waitMs: number | 'keep', closeTunnels: () => void): Promise<boolean> {
    const { tables, telemetry } = this.#deps;
    this.#isLeaving = true;
    clearTimeout(this.#expiry);
    if (this.#collection === undefined) {
      // This process has served no dials, and the previous process's connections are still parked in the handover
      // socket.
      closeTunnels();
      return true;
    }
    await this.#collection;
    const cut = waitMs === 'keep' ? 0 : await this.#endSessions(waitMs);
    await withDeadline(this.#deps.recordingsFinished(), LAST_SEGMENTS_MS);
    const startedAt = performance.now();
    // Opening the parker takes one turn of the event loop. The parker has spare room for connections that arrive in
    // that turn.
    const parker = await SocketParker.open(this.#path, [...tables.connections].length).catch((error: unknown) =>
      this.#warn('draining instead of handing over', error),
    );
    if (parker === undefined) return false;
    const closed = cut + resetUnparkable(tables, waitMs === 'keep');
    const lanes = tables.resumable.abandonLanes();
    closeTunnels();
    if (waitMs === 'keep')
      await tables.retirement
        .prepare(tables.connections.sessions)
        .catch((error: unknown) => this.#warn('some sessions will be closed', error));
    const connections = await this.#write(parker);
    if (tables.retirement.isRetired) {
      // A retired process keeps running, so it must close the lanes and connections that its exit would otherwise
      // close.
      for (const lane of lanes) lane.reset('tunnel-lost', 'the agent is restarting');
      tables.resumable.close(NOT_HANDED_OVER);
    }
    telemetry.log.info(EVENT.handoverParked, {
      connections,
      closed,
      sessions: tables.retirement.size,
      tookMs: Math.round(performance.now() - startedAt),
    });
    return true;
  }

  /** Returns the number of sessions that were still open at the deadline. */
  async #endSessions(deadlineMs: number): Promise<number> {
    const { connections } = this.#deps.tables;
    const deadline = performance.now() + deadlineMs;
    while (connections.sessions.length > 0 && performance.now() < deadline) await delay(POLL_MS);
    const { sessions } = connections;
    for (const { carried } of sessions) carried.abort('shutdown', NOT_HANDED_OVER);
    return sessions.length;
  }

  /** Returns the number of parked connections. */
  async #write(parker: SocketParker): Promise<number> {
    const { agent, deployment, tables, policy, dials } = this.#deps;
    this.#marker.set();
    const earlyData = tables.connections.earlyData.handOver();
    const { connections, closing } = await parkConnections(tables, parker);
    const trust = {
      deployment: deployment(),
      policy: policy.statement,
      revocations: policy.revocationList,
      dials: dials.snapshot(),
    };
    tables.predecessors.close();
    const state = encodeState({ agent, parkedAtMs: sharedClockMs(), ...trust, earlyData, closing, connections });
    await parker
      .finish(state)
      .catch((error: unknown) =>
        this.#warn('the connections with the most buffered data could not be handed over', error),
      );
    return countOpen(connections);
  }

  /**
   * Collects the parked connections, at most once. If `refusal` is set, they are reset instead of restored. Never
   * rejects.
   */
  #collect(refusal?: string): Promise<void> {
    if (this.#isLeaving) return this.#collection ?? Promise.resolve();
    clearTimeout(this.#expiry);
    return (this.#collection ??= collectParked(this.#deps.socket.fd, this.#path)
      .then((parked) => this.#take(parked, refusal))
      .catch((error: unknown) => this.#warn('the connections of the previous process were reset', error))
      .then(() => {
        this.#marker.clear();
        if (refusal === undefined) this.#deps.tables.predecessors.connectAll();
        this.#isCollected = true;
      }));
  }

  async #take({ sockets, bytes }: Parked, refusal: string | undefined): Promise<void> {
    if (sockets.size === 0 && bytes.length === 0) return;
    const { agent, deployment, isRemoved, tables, policy, dials, telemetry } = this.#deps;
    let [total, restored] = [sockets.size, 0];
    try {
      const state = decodeState(bytes);
      total = countOpen(state.connections) + state.lost;
      if (state.agent !== agent) throw new Error(`the handover state belongs to agent ${state.agent}, not ${agent}`);
      if (state.deployment !== undefined && !isSameDeployment(state.deployment, deployment()))
        throw new Error('the handover state belongs to another deployment');
      dials.restore(state.dials);
      tables.connections.earlyData.restore(state.earlyData);
      if (refusal !== undefined && total + sockets.size > 0) throw new Error(refusal);
      if (refusal !== undefined) return;
      if (state.policy !== undefined) await policy.update(state.policy);
      if (state.revocations !== undefined) await policy.updateRevocations(state.revocations);
      const parkedMs = Math.round(sharedClockMs() - state.parkedAtMs);
      for (const one of state.connections) {
        const target = one.open?.grant.request;
        if (target !== undefined && isRemoved(target.node, target.port)) continue;
        const resumable = { ...one.resumable, leftMs: one.resumable.leftMs - parkedMs };
        if (resumable.leftMs > 0 && restoreConnection(tables, { ...one, resumable }, sockets)) restored += 1;
      }
      for (const key of state.closing) {
        const socket = sockets.get(key);
        if (socket !== undefined && sockets.delete(key)) finishClosing(socket);
      }
      telemetry.log.info(EVENT.handoverCollected, { connections: restored, reset: total - restored, parkedMs });
    } finally {
      for (const socket of sockets.values()) socket.reset();
      this.#outcomes.add('restored', restored);
      this.#outcomes.add('reset', total - restored);
    }
  }

  #warn(consequence: string, error: unknown): undefined {
    this.#deps.telemetry.log.warn(EVENT.handoverFailed, { detail: `${consequence}: ${errorMessage(error)}` });
    return undefined;
  }
}

/**
 * Each step of a CA rotation keeps one root CA, so the deployment is still recognized if the agent renewed its
 * certificate between the two processes.
 */
function isSameDeployment(a: DeploymentIdentity, b: DeploymentIdentity): boolean {
  return a.domain === b.domain && a.roots.some((root) => b.roots.includes(root));
}

function countOpen(connections: readonly ParkedConnection[]): number {
  return connections.filter(({ open }) => open !== undefined).length;
}

/** A monotonic clock that, unlike `performance.now`, is the same in every process. */
function sharedClockMs(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}
