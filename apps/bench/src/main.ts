/**
 * `npm run bench -- <name> [options]` runs a benchmark and saves every sample as JSON. The `report` command generates
 * the documentation from the saved results.
 */
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { errorMessage } from '@xylem/base';
import { KubernetesServer, Rig, REPOSITORY, xylemCommand } from '@xylem/harness';
import type { RigOptions } from '@xylem/harness';
import { requirePackages, findOpenSsh10 } from '@xylem/testkit';
import { benchAged } from './aged/measure.ts';
import { DEFAULT_TUNNELS, TUNNEL_CATALOG } from './catalog.ts';
import { benchDatabase } from './database.ts';
import { benchDistance, enableLoopback, isInEmptyNetwork, runInEmptyNetwork } from './distance.ts';
import { benchFleet } from './fleet.ts';
import { benchIdle } from './idle.ts';
import { benchJoin } from './join.ts';
import { benchLatency } from './latency.ts';
import { benchMemory } from './memory.ts';
import { benchNames } from './names.ts';
import { benchOutage } from './outage.ts';
import { benchOverload } from './overload.ts';
import { renderFigures } from './page/performance-page.ts';
import { publishResults, showResult } from './page/publish.ts';
import { benchPaths } from './paths/measure.ts';
import { benchPostgres } from './pgbench.ts';
import { benchPolicy } from './policy.ts';
import { benchRecordings } from './recordings.ts';
import { benchRegions } from './regions/measure.ts';
import { benchRegistry } from './registry/measure.ts';
import { Report } from './report.ts';
import { benchRoundTrips } from './round-trips.ts';
import type { BenchOptions, BenchRun } from './run.ts';
import { benchShare } from './share.ts';
import { benchSsh } from './ssh.ts';
import { benchStartup } from './start.ts';
import { MAX_STEAL_PERCENT, watchStealTime } from './steal.ts';
import { benchStorm } from './storm.ts';
import { benchFailover } from './survive.ts';
import { buildTailscale } from './tailscale/build.ts';
import { benchTailscale } from './tailscale/compare.ts';
import { benchThroughput } from './throughput.ts';
import { benchWeb } from './web/measure.ts';

const BENCHES: Readonly<Record<string, (run: BenchRun) => Promise<void>>> = {
  paths: benchPaths,
  throughput: benchThroughput,
  latency: benchLatency,
  distance: benchDistance,
  tailscale: benchTailscale,
  trips: benchRoundTrips,
  regions: benchRegions,
  names: benchNames,
  memory: benchMemory,
  fleet: benchFleet,
  idle: benchIdle,
  outage: benchOutage,
  overload: benchOverload,
  registry: benchRegistry,
  join: benchJoin,
  pgbench: benchPostgres,
  database: benchDatabase,
  start: benchStartup,
  ssh: benchSsh,
  web: benchWeb,
  share: benchShare,
  survive: benchSurvival,
  storm: benchStorm,
  recordings: benchRecordings,
  policy: benchPolicy,
  aged: benchAged,
};
const USAGE = `Usage: npm run bench -- <name> [options]
  paths       each feature through the CLI, the web UI, the API and the gateway, beside OpenSSH and nginx, and the cost of
              administrators' commands at ten times the usual size, sorted by the gap (needs root, Chromium, micromamba,
              PostgreSQL, etcd, curl, python3, and the same as distance)
              [--only 'upload,xylem ls', parts of the tasks' names] [--rtt 0,40] [--sizes 1,10]
  compare     run throughput, distance and latency, which takes about 7 minutes
  throughput  throughput, CPU time and memory of Xylem and other tunnels
              [--rounds 3] [--rest 15] [--mib 192] [--only ${DEFAULT_TUNNELS.join(',')}]
  latency     connection setup and keystroke latency of the same tunnels
              [--rounds 3] [--rest 15] [--dials 1000] [--only ...]
  distance    the same tunnels over a link with a round trip of 40 ms (needs unshare, ip, sysctl and perl)
              [--rounds 3] [--rest 15] [--mib 192, of which it transfers a sixth] [--only ...]
  tailscale   throughput, latency and idle memory of xylem forward and of Tailscale, direct and relayed (needs root,
              unshare, nsenter, setpriv, ip, /dev/net/tun, and Go to build Tailscale once)
              [--rounds 3] [--rest 12] [--mib 192] [--dials 1000]
  trips       round trips of a cold xylem ssh and a first sealed dial on each link, and 60 connections at once on a
              slow link (needs sshd, and the same as distance)
  regions     round trips of xylem forward, xylem ssh and a page between neighbours, with a second region 150 ms away
              (needs haproxy, sshd, and the same as distance)
              [--rounds 3]
  names       dials by name and through xylem forward, and the idle cost of xylem up (needs root, unshare, ip and nft)
              [--rounds 3] [--rest 15] [--dials 1000]
  fleet       cost of many agents when idle, on a policy change, and when a root proxy is added or replaced
              [--agents 500] [--rounds 3] [--rest 15] [--seconds 20]
  memory      memory of an agent, a root proxy and a client when idle, and a minute after a load with failures
              [--rounds 3] [--rest 15] [--dials 1000] [--mib 192]
  idle        IP traffic of idle default and metered agents behind a NAT; waits for 20 minutes (needs unshare, ip and nft)
              [--seconds 660]
  outage      dials to random sites while one of five root proxies is killed, with two tunnels per agent (needs haproxy)
              [--agents 500]
  overload    agents return together to a root proxy with a fraction of a core, while users dial (needs root)
              [--agents 500] [--cores 0.1] [--seconds 100] [--bulk] [--checkout <source tree of older agents>]
  registry    cost of a stored fleet and its renewals to a registry, also across a pause and a restart, and the time of
              commands that concern the whole fleet (needs etcd)
              [--agents 500] [--seconds 20]
  join        time for 1,000 devices behind one address to join with one fleet token
  pgbench     PostgreSQL directly, through two plain relays and through a root proxy
              [--rounds 3] [--seconds 20]
  database    pgbench and logins through a database node, with and without recording, and through a plain node
              [--rounds 3] [--seconds 3]
  start       time of everyday commands (needs unshare, nsenter and ip, and for Tailscale's row the same as tailscale)
              [--rounds 3]
  ssh         SSH commands and Ansible at 0, 40 and 150 ms, beside direct ssh and Tailscale (needs micromamba, ansible,
              nft, and the same as distance and tailscale)
              [--rounds 3] [--rest 15]
  web         a gallery, a click and transfers in Chromium at 0, 40 and 100 ms, and requests per second, beside nginx
              over ssh -R (needs Chromium, sshd, and the same as distance; installs nginx and h2load)
              [--rounds 3] [--rest 30] [--rtt 0,40,100]
  share       time until xylem share works, requests through a share and to an app, and dials while 200 shares start
              [--rounds 3] [--dials 1000]
  survive     pauses in scp, pg_dump, a WebSocket and shells while root proxies, the load balancer and the network fail,
              followed by storm [--mib 1024]
  storm       recovery of 2,000 connections of one client, with every process on one core (needs taskset)
  recordings  time to search session recordings on disk and in SeaweedFS, which micromamba installs
              [--rounds 3] [--mib 1024]
  policy      time for one policy decision with 2,000 label rules
  aged        start-up, the first recorded session, audit searches and a backup after a year of use; size 10
              has 2 GiB of audit log, 50,000 recordings, 2,000 users and 1,000 rules (needs sshd)
              [--sizes 1,10] [--rounds 3]
  show NAME   print all published figures of a benchmark
  report      copy new results to apps/bench/results, and generate docs/reference/performance.md, its chart and the
              table in README.md from that directory
The benchmarks measure the release executable and any other tunnels that are found in PATH.
To measure another executable, run: SHIPPED_XYLEM=/path/to/xylem node apps/bench/src/main.ts <name> --results DIRECTORY
To compare with the latest release, run: npm run bench -- throughput --only xylem,release,xylem-forward,release-forward
For tunnels, --only accepts ${Object.keys(TUNNEL_CATALOG).join(', ')}.
Results are saved in --results (default: .xylem/bench), unless steal time exceeded ${MAX_STEAL_PERCENT} %.
`;

const SYNTAX = {
  allowPositionals: true,
  tokens: true,
  options: {
    help: { type: 'boolean', short: 'h' },
    only: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    rest: { type: 'string' },
    rtt: { type: 'string' },
    sizes: { type: 'string', default: '1,10' },
    mib: { type: 'string' },
    dials: { type: 'string', default: '1000' },
    agents: { type: 'string', default: '500' },
    seconds: { type: 'string' },
    cores: { type: 'string', default: '0.1' },
    checkout: { type: 'string' },
    bulk: { type: 'boolean', default: false },
    results: { type: 'string', default: join(REPOSITORY, '.xylem', 'bench') },
  },
} as const;

function readArguments(): ReturnType<typeof parseArgs<typeof SYNTAX>> {
  try {
    return parseArgs(SYNTAX);
  } catch (error) {
    console.error(`${errorMessage(error)}\nFor the options, run: npm run bench -- --help`);
    return process.exit(2);
  }
}

const { values, positionals, tokens } = readArguments();
const [command = ''] = values.help === true ? [] : positionals;
/** The options that affect the results, to be printed next to them. */
const flags = tokens.flatMap((token) =>
  token.kind === 'option' && token.name !== 'results' ? [token.rawName, token.value ?? ''] : [],
);
const options: BenchOptions = {
  only: values.only?.split(',') ?? (command === 'paths' ? [''] : DEFAULT_TUNNELS),
  rounds: Number(values.rounds),
  restMs: Number(values.rest ?? { tailscale: 12, web: 30 }[command] ?? 15) * 1_000,
  roundTripsMs: (values.rtt ?? (command === 'paths' ? '0,40' : '0,40,100')).split(',').map(Number),
  sizes: values.sizes.split(',').map(Number),
  mib: Number(values.mib ?? (['recordings', 'survive'].includes(command) ? 1_024 : 192)),
  dials: Number(values.dials),
  agents: Number(values.agents),
  seconds: Number(values.seconds ?? { database: 3, idle: 660, overload: 100 }[command] ?? 20),
  cores: Number(values.cores),
  checkout: values.checkout,
  hasBulk: values.bulk,
};
const rigs: Rig[] = [];
// ssh starts the first xylem in PATH as its ProxyCommand. npm puts the sources there, which take longer to start.
process.env['PATH'] = `${dirname(xylemCommand()[0])}:${process.env['PATH']}`;

async function createRig(rigOptions?: RigOptions): Promise<Rig> {
  const rig = await Rig.create(rigOptions);
  rigs.push(rig);
  return rig;
}

async function benchSurvival(run: BenchRun): Promise<void> {
  await benchFailover(run);
  await closeRigs();
  await benchStorm(run);
}

function closeRigs(): Promise<unknown> {
  return Promise.all(rigs.splice(0).map((rig) => rig.close()));
}

async function bench(name: string, extras: Pick<BenchRun, 'whileIdle'> = {}): Promise<void> {
  if (['ssh', 'start', 'tailscale'].includes(name)) buildTailscale();
  if (['ssh', 'paths'].includes(name)) await findOpenSsh10();
  if (name === 'paths') await Promise.all([requirePackages('nginx-light'), KubernetesServer.downloadPrograms()]);
  if (name === 'web') await requirePackages('nginx-light', 'nghttp2-client');
  if (['distance', 'idle', 'trips', 'regions', 'names', 'paths', 'ssh', 'start', 'tailscale', 'web'].includes(name)) {
    if (!isInEmptyNetwork()) return runInEmptyNetwork([name, ...flags, '--results', values.results]);
    enableLoopback();
  }
  const report = new Report(name, flags, ['overload', 'registry'].includes(name) ? `${name}-${options.agents}` : name);
  const startedAt = performance.now();
  const readStealPercent = watchStealTime();
  try {
    await BENCHES[name]?.({ rig: await createRig(), createRig, options, report, ...extras });
  } finally {
    await closeRigs();
  }
  const refusal = report.save(values.results, readStealPercent());
  console.log(renderFigures(report.result));
  console.error(`${name} took ${Math.round((performance.now() - startedAt) / 1_000)} s`);
  if (refusal === undefined) return;
  console.error(refusal);
  process.exitCode = 1;
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => void closeRigs().finally(() => process.exit(1)));
}
const shown = command === 'show' ? showResult(positionals[1] ?? '') : undefined;
if (shown !== undefined) {
  console.log(shown);
} else if (command === 'report') {
  publishResults(values.results);
} else if (command === 'compare') {
  await bench('throughput', { whileIdle: () => bench('distance') });
  await bench('latency');
} else if (command in BENCHES) {
  await bench(command);
} else {
  process.stderr.write(USAGE);
  process.exitCode = command === '' ? 0 : 2;
}
