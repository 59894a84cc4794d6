/**
 * Keeps an agent's lanes alive in NATs, and fails those that have died silently, so that their connections resume.
 * See docs/internals/decisions/kept-connections.md.
 */
import type { Lane } from '@xylem/connection';
import type { Tunnel } from './tunnel.ts';

export type WatchedLane = Pick<Lane, 'use' | 'receivedAt' | 'awaitedSince' | 'isReading' | 'ping' | 'close' | 'fail'>;
export type Witness = Pick<Tunnel, 'hello' | 'keepaliveMs' | 'findAnswerAfter'>;

interface Probe {
  /** When the latest ping was sent. */
  sentAt: number;
  /** The oldest ping that should have been answered, and when the tunnel answered a later one. */
  open: { readonly since: number; witnessedAt?: number | undefined } | undefined;
}

/** A silent lane gets a ping after this share of the tunnel's idle interval, which the agent's NAT is known to allow. */
const KEEPALIVE_SHARE = 0.8;
/** An agent acknowledges data within a second, or sends a heartbeat every second if it is not reading. */
const ANSWER_MS = 1_500;
/** Data that follows an answer sooner than this is part of a transfer, which a congested link may delay for long. */
const QUIET_MS = 2_000;
const TRANSFER_ANSWER_MS = 20_000;

/** Watches the lanes of one agent. The owner must call `check` several times a second. */
export class AgentLaneWatch {
  readonly #probes = new Map<WatchedLane, Probe>();

  get isEmpty(): boolean {
    return this.#probes.size === 0;
  }

  add(lane: WatchedLane): void {
    this.#probes.set(lane, { sentAt: -Infinity, open: undefined });
  }

  delete(lane: WatchedLane): void {
    this.#probes.delete(lane);
  }

  check(tunnel: Witness, now: number): void {
    for (const [lane, probe] of this.#probes) {
      // A lane that this root proxy does not read looks silent whatever the agent sends.
      if (probe.open !== undefined && (lane.receivedAt >= probe.open.since || !lane.isReading)) probe.open = undefined;
      if (isDead(probe, tunnel, now)) return this.#fail(lane, tunnel, now);
      const isKeepaliveDue = now - Math.max(lane.receivedAt, probe.sentAt) >= KEEPALIVE_SHARE * tunnel.keepaliveMs;
      if (isKeepaliveDue && lane.use === 'idle' && tunnel.hello.metered) lane.close();
      else if (isKeepaliveDue || isAnswerLate(lane, probe, now)) ping(lane, probe, tunnel, now);
    }
  }

  /** Whatever dropped this lane may have dropped others, so its connection must not resume on an unchecked one. */
  #fail(dead: WatchedLane, tunnel: Witness, now: number): void {
    const since = this.#probes.get(dead)?.open?.since ?? now;
    for (const [lane, probe] of this.#probes) {
      if (lane === dead || lane.receivedAt >= since) continue;
      if (lane.use === 'idle') lane.close();
      else if (probe.open === undefined) ping(lane, probe, tunnel, now);
    }
    this.#probes.delete(dead);
    dead.fail('tunnel-lost', 'the network dropped the connection to the agent');
  }
}

function isAnswerLate({ awaitedSince, receivedAt }: WatchedLane, { sentAt }: Probe, now: number): boolean {
  if (awaitedSince === undefined || sentAt >= awaitedSince) return false;
  return now - awaitedSince >= (awaitedSince - receivedAt >= QUIET_MS ? ANSWER_MS : TRANSFER_ANSWER_MS);
}

function ping(lane: WatchedLane, probe: Probe, { hello }: Witness, now: number): void {
  lane.ping();
  probe.sentAt = now;
  // An older agent is also silent while its node does not read.
  if (hello.reportsPausedLanes) probe.open ??= { since: now };
}

/** Silence proves nothing unless the tunnel has answered a later PING, because the link or the agent may be slow. */
function isDead({ open }: Probe, tunnel: Witness, now: number): boolean {
  if (open === undefined) return false;
  open.witnessedAt ??= tunnel.findAnswerAfter(open.since);
  if (open.witnessedAt === undefined) return false;
  return now - open.witnessedAt >= Math.max(ANSWER_MS, 3 * (open.witnessedAt - open.since));
}
