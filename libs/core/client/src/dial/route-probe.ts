/** Measures each leg of the route to a node, with a dial that is authorized like any other. */
import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import { isName } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Lane, LaneMessage } from '@xylem/connection';
import type { carry } from '@xylem/wire';

export interface Hop {
  readonly kind: 'client' | 'proxy' | 'agent' | 'node';
  readonly name: string;
}

export interface Leg {
  readonly from: Hop;
  readonly to: Hop;
  /** The hops in between, if the legs on either side of them cannot be told apart. */
  readonly through: readonly Hop[];
  /** Undefined if the leg was not measured. */
  readonly roundTripMs: number | undefined;
  /** Why the leg is not measured, or not by itself. */
  readonly caveat?: 'old-proxy' | 'old-agent' | 'would-open-session' | 'no-handshake' | 'no-answer' | undefined;
}

export interface RouteSample {
  readonly legs: readonly Leg[];
  /** The time that the agent spent on its checks and the node's DNS lookup, if it is known. */
  readonly agentMs: number | undefined;
}

/** What the dial of one probe has observed. Each duration was taken on a single clock. */
export interface ProbeReadings {
  /** The root proxy that the client is connected to, and the round trip to it. */
  entry: string;
  entryMs?: number | undefined;
  /** The answer that granted the sealed lane. */
  grant?: Pick<carry.Outcome, 'via' | 'legs' | 'earlyDataToken'>;
  /** The round trip on the sealed lane, from the client to the agent. */
  sealedMs?: number | undefined;
  servesProbes: boolean;
  /** How long the agent's answer took, if the dial was sent to it. */
  dialMs?: number;
  nodeMs?: number | undefined;
}

const SSH_PORT = 22;
/** How long a probe waits for its connection to close cleanly before it resets it. */
const CLOSE_MS = 2_000;

/** The agent would treat the probe as a real session. */
class ProbeWithheldError extends Error {}

/** Collects the readings of one probe. DialRequests calls it at each step of the dial. */
export class RouteProbe {
  /** Whether to ask as an SSH client does, because a `record` rule admits nothing else. */
  isSsh: boolean;
  readings: ProbeReadings = { entry: '', servesProbes: false };
  readonly #pingTimeoutMs: number;
  #dialledAt = 0;

  constructor(isSsh: boolean, timeoutMs: number) {
    this.isSsh = isSsh;
    this.#pingTimeoutMs = timeoutMs / 2;
  }

  async measureEntry(lane: Lane, entry: string): Promise<void> {
    this.readings = { entry, entryMs: await lane.measureRoundTrip(this.#pingTimeoutMs), servesProbes: false };
  }

  granted(grant: carry.Outcome): void {
    this.readings.grant = grant;
  }

  /** Rejects if the dial must not be sent. */
  async measureAgent(lane: Lane): Promise<void> {
    const { readings } = this;
    lane.onHeartbeat = ({ servesProbes }) => (readings.servesProbes ||= servesProbes === true);
    readings.sealedMs = await lane.measureRoundTrip(this.#pingTimeoutMs);
    // An older agent just connects. That is harmless if it only forwards bytes, which its early data token shows.
    const isForwarded = !this.isSsh && readings.grant?.earlyDataToken !== undefined;
    // A lane that has closed meanwhile fails the dial, which is then retried.
    if (!readings.servesProbes && !isForwarded && lane.isOpen) throw new ProbeWithheldError();
    this.#dialledAt = performance.now();
  }

  answered(answer: LaneMessage | undefined): void {
    this.readings.dialMs = performance.now() - this.#dialledAt;
    this.readings.nodeMs = answer?.$case === 'outcome' ? answer.value.nodeMs : undefined;
  }
}

/** Returns a function that takes one sample, or rejects with the CommandError of a failed dial. */
export function createPinger(
  open: (probe: RouteProbe) => Promise<Duplex>,
  target: Target,
  timeoutMs: number,
): () => Promise<RouteSample> {
  const probe = new RouteProbe(target.port === SSH_PORT, timeoutMs);
  return async () => {
    try {
      const stream = await open(probe);
      // The readings are complete, so a node that resets the connection or keeps it open changes nothing.
      await once(stream.end().resume(), 'close', { signal: AbortSignal.timeout(CLOSE_MS) }).catch(() => undefined);
      stream.destroy();
    } catch (error) {
      if (!(error instanceof ProbeWithheldError)) throw error;
    }
    return toSample(probe.readings, target);
  };
}

export function toSample(readings: ProbeReadings, target: Target): RouteSample {
  const { entry, entryMs, grant, sealedMs, servesProbes, dialMs, nodeMs } = readings;
  const via = grant?.via.filter(isName) ?? [];
  const agent: Hop = { kind: 'agent', name: `${target.leaf}/${via.at(-1) ?? ''}` };
  const legs: Leg[] = [];
  let from: Hop = { kind: 'client', name: 'client' };
  const add = (to: Hop, ms: number | undefined, caveat?: Leg['caveat'], through: readonly Hop[] = []): void => {
    const roundTripMs = ms !== undefined && Number.isFinite(ms) ? Math.max(0, ms) : undefined;
    legs.push({
      from,
      to,
      through,
      roundTripMs,
      caveat: caveat ?? (roundTripMs === undefined ? 'no-answer' : undefined),
    });
    from = to;
  };
  add(toProxyHop(entry), entryMs);
  for (const { proxy, roundTripMs } of grant?.legs?.entries ?? []) {
    if (from === agent || (proxy !== '' && !isName(proxy))) break;
    add(proxy === '' ? agent : toProxyHop(proxy), roundTripMs);
  }
  if (from !== agent) {
    const knownMs = legs.reduce((total, { roundTripMs = NaN }) => total + roundTripMs, 0);
    const through = via.slice(legs.length, -1).map(toProxyHop);
    const restMs = (sealedMs ?? NaN) - knownMs;
    add(agent, restMs, Number.isNaN(restMs) ? 'no-answer' : 'old-proxy', through);
  }
  const node: Hop = { kind: 'node', name: `${target.node}.${target.leaf}` };
  const atAgentMs = dialMs === undefined || sealedMs === undefined ? undefined : Math.max(0, dialMs - sealedMs);
  if (dialMs === undefined) add(node, undefined, 'would-open-session');
  else if (nodeMs !== undefined) add(node, nodeMs);
  else if (servesProbes) add(node, undefined, 'no-handshake');
  else add(node, atAgentMs, atAgentMs === undefined ? 'no-answer' : 'old-agent');
  return {
    legs,
    agentMs: atAgentMs === undefined || nodeMs === undefined ? undefined : Math.max(0, atAgentMs - nodeMs),
  };
}

function toProxyHop(name: string): Hop {
  return { kind: 'proxy', name };
}
