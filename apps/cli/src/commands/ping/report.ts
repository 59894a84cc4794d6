/** Summarizes and formats the samples of `xylem ping`. */
import type { Leg, RouteSample } from '@xylem/client/dial/dialler';
import { formatColumns } from '@xylem/status';

export interface LegSummary extends Omit<Leg, 'roundTripMs'> {
  /** The number of samples that measured this leg. It is lower than the total if the route has changed. */
  readonly samples: number;
  readonly minMs: number | undefined;
  readonly medianMs: number | undefined;
  readonly maxMs: number | undefined;
}

export interface PingSummary {
  readonly legs: readonly LegSummary[];
  /** The leg with the highest median, among those that were measured. */
  readonly slowest: LegSummary | undefined;
  /** The median time of the agent's own work on a new connection. */
  readonly agentMs: number | undefined;
}

const CAVEATS: Readonly<Record<NonNullable<Leg['caveat']>, string>> = {
  'old-proxy':
    'includes any relay, because the root proxy at its start did not time its own leg; those of release 0.8 cannot',
  'old-agent': "includes the agent's own checks, because an agent of release 0.8 cannot time the node alone",
  'would-open-session':
    'was not measured, because an agent of release 0.8 would open a session or a recording; upgrade the agent',
  'no-handshake': 'was not measured, because MySQL blocks a host that abandons many connections',
  'no-answer': 'was not measured, because its far end answered no ping',
};

/** An agent that takes longer than this for its own work is worth a line. */
const SLOW_AGENT_MS = 100;

export function summarize(samples: readonly RouteSample[]): PingSummary {
  const byName = Map.groupBy(
    samples.flatMap(({ legs }) => legs),
    (leg) => `${nameLeg(leg)} ${leg.caveat}`,
  );
  const legs = [...byName.values()].flatMap((group) =>
    group.slice(0, 1).map(({ from, to, through, caveat }): LegSummary => {
      const times = group.flatMap(({ roundTripMs }) => roundTripMs ?? []).toSorted((a, b) => a - b);
      const spread = { minMs: times[0], medianMs: findMedian(times), maxMs: times.at(-1) };
      return { from, to, through, caveat, samples: times.length, ...spread };
    }),
  );
  const [slowest] = legs.filter((leg) => leg.samples > 0).toSorted((a, b) => (b.medianMs ?? 0) - (a.medianMs ?? 0));
  const stage = ({ from, to }: LegSummary): number => (from.kind === 'client' ? 0 : STAGES[to.kind]);
  return {
    legs: legs.toSorted((a, b) => stage(a) - stage(b)),
    slowest,
    agentMs: findMedian(samples.flatMap(({ agentMs }) => agentMs ?? [])),
  };
}

const STAGES = { client: 0, proxy: 1, agent: 2, node: 3 } as const;

function findMedian(times: readonly number[]): number | undefined {
  const sorted = times.toSorted((a, b) => a - b);
  const [low, high] = [sorted[(sorted.length - 1) >> 1], sorted[sorted.length >> 1]];
  return low === undefined || high === undefined ? undefined : (low + high) / 2;
}

function nameLeg({ from, through, to }: Omit<Leg, 'roundTripMs'>): string {
  const prefixes = { client: '', proxy: 'root proxy ', agent: 'agent ', node: 'node ' };
  return [from, ...through, to].map(({ kind, name }) => `${prefixes[kind]}${name}`).join(' -> ');
}

function formatMs(ms: number | undefined): string {
  return ms === undefined ? '?' : `${ms.toFixed(1)} ms`;
}

/** Returns the round trip from the client to the node, or undefined if a leg is unknown. */
export function sumLegs({ legs }: RouteSample): number | undefined {
  const totalMs = legs.reduce((total, { roundTripMs = NaN }) => total + roundTripMs, 0);
  return Number.isNaN(totalMs) ? undefined : totalMs;
}

export function formatSample(sample: RouteSample): string {
  const legs = sample.legs.map(
    ({ through, to, roundTripMs }) => `${[...through, to].map(({ name }) => name).join(', ')} ${formatMs(roundTripMs)}`,
  );
  return `${legs.join(' -> ')}; total ${formatMs(sumLegs(sample))}`;
}

export function formatSummary({ legs, slowest, agentMs = 0 }: PingSummary): readonly string[] {
  const rows = legs.map((leg) => [nameLeg(leg), ...[leg.minMs, leg.medianMs, leg.maxMs].map(formatMs)]);
  const among = legs.every(({ samples }) => samples > 0) ? 'slowest leg' : 'slowest measured leg';
  return [
    ...formatColumns([['LEG', 'MIN', 'MEDIAN', 'MAX'], ...rows]),
    ...legs.flatMap((leg) => (leg.caveat === undefined ? [] : `note: ${nameLeg(leg)} ${CAVEATS[leg.caveat]}`)),
    ...(agentMs > SLOW_AGENT_MS
      ? [`note: each new connection also waits ${formatMs(agentMs)} for the agent's checks and DNS lookup`]
      : []),
    ...(slowest === undefined ? [] : [`${among}: ${nameLeg(slowest)} (${formatMs(slowest.medianMs)})`]),
  ];
}
