/** Words an app's recent requests for the web UI and the CLI. */
import type { access } from '@xylem/wire/access';

/** Returns the counts, and then the latency if there were requests. */
export function describeAppTraffic(
  traffic: access.AppTraffic | undefined,
): readonly [counts: string, latency?: string] {
  if (traffic === undefined) return ['no requests'];
  const { requests, errors, medianMs, p95Ms } = traffic;
  const counts = `${formatCount(requests, 'request')}, ${formatCount(errors, 'error')}`;
  return requests === 0
    ? [counts]
    : [counts, `median ${formatLatency(medianMs)}, 95th percentile ${formatLatency(p95Ms)}`];
}

function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`;
}

/** Shows two digits, because the figures are no more accurate than that. */
function formatLatency(ms: number): string {
  const rounded = Number(ms.toPrecision(2));
  return rounded < 1_000 ? `${rounded} ms` : `${rounded / 1_000} s`;
}
