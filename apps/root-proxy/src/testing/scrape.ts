import { eventually } from '@xylem/testkit/eventually';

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
  const listMismatches = async (): Promise<readonly unknown[]> => {
    const samples = await scrape(opsPort);
    const actual = Object.entries(expected).map(([series, wanted]) => {
      const value = samples.get(series);
      return [series, wanted === 'positive' && value !== undefined && value > 0 ? wanted : value] as const;
    });
    return actual.filter(([series, value]) => value !== expected[series]);
  };
  await eventually(listMismatches, (mismatches) => mismatches.length === 0);
}
