/**
 * `npm run bench -- <name> [options]` runs a benchmark and saves every sample as JSON. The `report` command generates
 * docs/reference/performance.md from the saved results.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Rig, REPOSITORY } from '@xylem/harness';
import { fleet } from './fleet.ts';
import { pgbench } from './pgbench.ts';
import { loadResult, renderPage, renderTables, Report } from './report.ts';
import { start } from './start.ts';
import { survive } from './survive.ts';
import { latency, throughput } from './transfers.ts';
import { PROXY_SETTINGS, TUNNELS } from './tunnels.ts';
import type { BenchOptions, BenchRun } from './tunnels.ts';

const BENCHES: Readonly<Record<string, (run: BenchRun) => Promise<void>>> = {
  throughput,
  latency,
  fleet,
  pgbench,
  start,
  survive,
};
const USAGE = `Usage: npm run bench -- <name> [options]
  throughput  bytes through Xylem and other tunnels after a rest; processor time and memory
              [--rounds 3] [--rest 15] [--mib 256] [--only ${TUNNELS.join(',')}]
  latency     new connections and keystrokes through the same
              [--rounds 3] [--rest 15] [--dials 1000] [--only ...]
  fleet       many sites: idle, while the policy changes, and when a root proxy comes and is replaced
              [--agents 500] [--rest 15] [--seconds 20]
  pgbench     PostgreSQL directly, through two plain relays and through a root proxy
              [--rounds 3] [--seconds 20]
  start       how long the executable takes to its first output
              [--rounds 3]
  survive     a copy, a dump, a WebSocket and shells while root proxies, the balancer and the agents' line fail
              [--mib 1024]
  report      writes docs/reference/performance.md from the last result of each
What is measured is the executable that is shipped. Tunnels whose programs are on the PATH take part. --results names the folder of the results (.xylem/bench).
`;

async function bench(name: string, options: BenchOptions, folder: string): Promise<void> {
  const report = new Report(name, process.argv.slice(3));
  const rig = await Rig.create({ proxy: PROXY_SETTINGS });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.once(signal, () => void rig.close().finally(() => process.exit(1)));
  }
  try {
    await BENCHES[name]?.({ rig, options, report });
  } finally {
    await rig.close();
  }
  report.save(folder);
  console.log(renderTables([report.result]));
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: TUNNELS.join(',') },
    rounds: { type: 'string', default: '3' },
    rest: { type: 'string', default: '15' },
    mib: { type: 'string', default: '256' },
    dials: { type: 'string', default: '1000' },
    agents: { type: 'string', default: '500' },
    seconds: { type: 'string', default: '20' },
    results: { type: 'string', default: join(REPOSITORY, '.xylem', 'bench') },
  },
});
const [name = ''] = positionals;
if (name === 'report') {
  const names = Object.keys(BENCHES);
  const results = names.flatMap((one) => loadResult(values.results, one) ?? []);
  writeFileSync(join(REPOSITORY, 'docs', 'reference', 'performance.md'), renderPage(names, results));
} else if (name in BENCHES) {
  const options = {
    only: values.only.split(','),
    rounds: Number(values.rounds),
    restMs: Number(values.rest) * 1_000,
    mib: Number(values.mib),
    dials: Number(values.dials),
    agents: Number(values.agents),
    seconds: Number(values.seconds),
  };
  await bench(name, options, values.results);
} else {
  process.stderr.write(USAGE);
  process.exitCode = name === '' ? 0 : 2;
}
