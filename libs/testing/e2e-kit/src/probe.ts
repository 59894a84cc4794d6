import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { EchoConnection } from '@xylem/harness';

/** Pause between exchanges, so that the probe does not occupy a core. */
const PAUSE_MS = 5;

/**
 * Runs an attack and asserts that another user's connection carries data during it and after it, without an error.
 * Returns a summary of its latency, which `npm run attacks` prints.
 */
export async function assertOthersServed(
  proxyAddress: string,
  authority: string,
  attack: () => Promise<void>,
): Promise<string> {
  const connection = await EchoConnection.open(proxyAddress, authority);
  const times: number[] = [];
  let stopped = false;
  const probing = (async () => {
    while (!stopped) {
      const sentAt = performance.now();
      await connection.exchange();
      times.push(performance.now() - sentAt);
      await delay(PAUSE_MS);
    }
  })();
  try {
    await Promise.race([attack(), probing]);
    assert.ok(times.length > 0, 'no exchange finished during the attack');
  } finally {
    stopped = true;
    await probing;
  }
  await connection.exchange();
  await connection.end();
  const [p50, p99] = [0.5, 0.99].map((share) => percentile(times, share).toFixed(1));
  return `another leaf cluster's probe: ${times.length} exchanges, p50 ${p50} ms, p99 ${p99} ms`;
}

function percentile(times: readonly number[], share: number): number {
  const sorted = times.toSorted((a, b) => a - b);
  return sorted[Math.floor(share * (sorted.length - 1))] ?? Number.NaN;
}
