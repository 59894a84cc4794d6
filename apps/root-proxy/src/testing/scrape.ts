import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

const DEADLINE_MS = 20_000;

/** The samples of a service by series, such as `xylem_dials_total{outcome="connected"}`. */
export async function scrape(opsPort: number): Promise<ReadonlyMap<string, number>> {
  const text = await (await fetch(`http://127.0.0.1:${opsPort}/metrics`)).text();
  const samples = [...text.matchAll(/^([a-z]\S*) (\S+)$/gm)];
  return new Map(samples.map(([, series = '', value]) => [series, Number(value)]));
}

/** Scrapes until every series has the expected value, or any value above 0 for `positive`. */
export async function expectMetrics(
  opsPort: number,
  expected: Readonly<Record<string, number | 'positive'>>,
): Promise<void> {
  const deadline = performance.now() + DEADLINE_MS;
  for (;;) {
    const samples = await scrape(opsPort);
    const actual = Object.entries(expected).map(([series, wanted]) => {
      const value = samples.get(series);
      return [series, wanted === 'positive' && value !== undefined && value > 0 ? wanted : value] as const;
    });
    if (actual.every(([series, value]) => value === expected[series])) return;
    if (performance.now() > deadline) assert.deepEqual(Object.fromEntries(actual), expected);
    await sleep(50);
  }
}
