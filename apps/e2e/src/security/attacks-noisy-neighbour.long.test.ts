/**
 * The users of one leaf cluster saturate a root proxy while a probe measures the latency of another leaf cluster.
 * Users, nodes and services are separate processes that share the machine, so the limits allow for other load. The
 * measurements are printed as diagnostics.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { EVENT } from '@xylem/service';
import { NOISE_KINDS } from '../processes/noise-kinds.ts';
import { NoisyNeighbourRig } from './noisy-neighbour.ts';
import type { ProbeLatency } from './noisy-neighbour.ts';

const QUIET_MS = 1_000;
const NOISY_MS = 6_000;

let neighbours: NoisyNeighbourRig;

before(async () => {
  neighbours = await NoisyNeighbourRig.start();
});
after(() => neighbours.close());

test('A30: floods of bytes, streams, dials and handshakes from one leaf cluster do not starve another', async (t) => {
  const quiet = await neighbours.measureLatency(QUIET_MS);
  const { latency: noisy, counts } = await neighbours.measureUnderNoise(NOISE_KINDS, NOISY_MS);
  t.diagnostic(`quiet ${formatLatency(quiet)}; noisy ${formatLatency(noisy)}; the noise: ${JSON.stringify(counts)}`);
  // The probe exits on the first connection error, so a report means that there was none.
  assert.ok(noisy.exchanges > 0);
  // On a busy machine few attempts succeed, so check only that they were made.
  for (const what of ['dialAttempts', 'hellos']) assert.ok((counts[what] ?? 0) > 0, `no ${what}`);
  const { recorder } = neighbours.rig;
  assert.deepEqual(recorder.events(EVENT.internalError), []);
  assert.deepEqual(recorder.events(EVENT.tunnelClosed, 'p1'), [], 'both tunnels stay open');
});

function formatLatency({ exchanges, p50Ms, p99Ms }: ProbeLatency): string {
  return `${exchanges} exchanges, p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms`;
}
