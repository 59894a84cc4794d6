/**
 * Tests docker-compose.yml with the commands in docs/operate/docker.md. It builds and starts the deployment on base
 * images made from Debian packages, with a name server that never answers. It connects to nodes that the root cluster
 * cannot reach directly, checks the trace of such a connection, tries what `welcome` prints, replaces every service
 * and adds and removes root proxies under load, and tears everything down. It then tests the files for self-hosting; `--self-hosting` tests only those,
 * with an image made from this machine's libraries.
 *
 * Requires root on Debian, and packages that `--install` installs. It starts a temporary Docker engine with its own
 * data directory and network namespace, even if the machine runs an engine, so that the machine's network is unchanged.
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installPackages, requirePackages } from '@xylem/testkit/apt';
import { findDownload } from '@xylem/testkit/downloads';
import { eventually } from '@xylem/testkit/eventually';
import { temporaryExecutable } from './shipping/executable.ts';
import { checkScaling } from './testing/compose-scaling.ts';
import { checkSelfHosting } from './testing/compose-self-hosting.ts';
import { checkWelcome } from './testing/compose-welcome.ts';
import { findNeeds } from './testing/needs.ts';

const ROOT = join(import.meta.dirname, '..');
const PROJECT = 'xylem-check';
const BUILD_LIMIT_MS = 15 * 60_000;
const READY_LIMIT_MS = 120_000;
const SPANS_LIMIT_MS = 30_000;
/** Each service may wait for its connections until its drain deadline. */
const UPGRADE_LIMIT_MS = 8 * 60_000;
/** How long the load balancer may keep sending new connections to an unresponsive root proxy. */
const PAUSED_LIMIT_MS = 10_000;
/** The port in the engine's network namespace that is mapped to the load balancer. */
const PORT = '17200';
/** Drops the queries that the engine forwards to its name server, which temporary-docker.sh sets. */
const SILENT_DNS_RULE = ['DOCKER-USER', '--destination', '10.0.2.3', '--jump', 'DROP'];
/** Leaves the deployment and its engine running, for inspection. */
const KEEP = process.argv.includes('--keep');

interface ProcessResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

const HOME = join(tmpdir(), 'xylem-compose-check');
const ENGINE_PID_FILE = join(HOME, 'pid');
const SOCKET = join(HOME, 'docker.sock');
const ENV: NodeJS.ProcessEnv = {
  ...process.env,
  ...localImages(),
  COMPOSE_PROJECT_NAME: PROJECT,
  XYLEM_PORT: PORT,
  DOCKER_HOST: `unix://${SOCKET}`,
  // A context would take precedence over DOCKER_HOST.
  DOCKER_CONTEXT: undefined,
  // Prefer Debian's Docker client, which matches the engine, over any other in PATH.
  PATH: `/usr/bin:/usr/sbin:${process.env['PATH'] ?? ''}`,
};

/** Selects local images through the environment, because the documented commands do not use --env-file. */
function localImages(): NodeJS.ProcessEnv {
  const lines = readFileSync(join(ROOT, 'deploy', 'local-images.env'), 'utf8')
    .trim()
    .split('\n');
  return Object.fromEntries(lines.map((line) => line.split('=')).map(([name = '', value = '']) => [name, value]));
}

/** Returns the docker-compose code blocks under a heading of a page in docs/operate. */
function readDocumentedCommands(page: string, heading: string): readonly string[] {
  const text = readFileSync(join(ROOT, 'docs', 'operate', page), 'utf8');
  const [, section = ''] = text.split(`\n${heading}\n`);
  const blocks = [
    ...section
      .split(/\n##+ /, 1)
      .join('')
      .matchAll(/^```sh\n(.*?)^```/gms),
  ].map(([, block = '']) => block);
  const found = blocks.filter((block) => block.includes('docker-compose'));
  if (found.length === 0) throw new Error(`docs/operate/${page} has no docker-compose commands under '${heading}'`);
  return found;
}

/** Runs commands in a shell, as a user following the documentation would. */
function runDocumented(lines: string, limitMs: number): string {
  return runOrThrow('script', ['-qec', `set -e\n${lines}`, '/dev/null'], limitMs);
}

function run(command: string, args: readonly string[], limitMs = 60_000): ProcessResult {
  const result = spawnSync(command, args, {
    cwd: ROOT,
    env: ENV,
    encoding: 'utf8',
    timeout: limitMs,
    maxBuffer: 1 << 26,
  });
  return {
    status: result.status ?? 1,
    stdout: result.stdout ?? '',
    stderr: (result.stderr ?? '') + (result.error?.message ?? ''),
  };
}

function runOrThrow(command: string, args: readonly string[], limitMs?: number): string {
  const { status, stdout, stderr } = run(command, args, limitMs);
  if (status !== 0)
    throw new Error(
      `${command} ${args.join(' ')} failed (${String(status)}):\n${(stderr || stdout).trim().split('\n').slice(-15).join('\n')}`,
    );
  return stdout;
}

/** Returns the arguments with which nsenter runs a program where it can reach the published ports. */
function inEngineNetwork(command: string, args: readonly string[]): readonly string[] {
  return [`--target=${readFileSync(ENGINE_PID_FILE, 'utf8').trim()}`, '--net', command, ...args];
}

function runInEngineNetwork(command: string, args: readonly string[], limitMs?: number): string {
  return runOrThrow('nsenter', inEngineNetwork(command, args), limitMs);
}

function compose(args: readonly string[], limitMs?: number): string {
  return runOrThrow('docker-compose', args, limitMs);
}

/** Runs a command in the deployment's user container. */
function asUser(args: readonly string[]): ProcessResult {
  return run('docker-compose', ['run', '--rm', '-T', 'user', ...args], 60_000);
}

function log(text: string): void {
  process.stdout.write(`compose: ${text}\n`);
}

async function checkPackages(): Promise<void> {
  // Installing docker.io would remove an engine from Docker's own packages.
  const hasEngine = run('dockerd', ['--version']).status === 0;
  const { packages } = findNeeds(ROOT, ['tools/compose-check.ts']);
  const wanted = packages.filter((name) => name !== 'docker.io' || !hasEngine);
  if (process.argv.includes('--install')) await installPackages(wanted, log);
  if (!hasEngine) await requirePackages('docker.io');
  await requirePackages('docker-compose', 'debootstrap', 'iptables', 'slirp4netns');
}

/** Returns the process that stops the engine when its stdin closes, or undefined if `--keep` left an engine running. */
function startEngine(): ChildProcess | undefined {
  if (run('docker', ['info']).status === 0) return undefined;
  mkdirSync(HOME, { recursive: true });
  log(`starting a Docker engine at ${ENV['DOCKER_HOST'] ?? ''}`);
  runOrThrow('sh', ['tools/testing/delegate-cgroups.sh']);
  // The script cleans up when its stdin closes, so Ctrl-C must not reach it. With --keep, `sleep` holds its stdin open.
  const script = `${KEEP ? 'sleep infinity | ' : ''}sh tools/testing/temporary-docker.sh "$0"`;
  return spawn('sh', ['-c', script, HOME], {
    cwd: ROOT,
    env: ENV,
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
}

async function restartEngine(): Promise<void> {
  const readPid = (): string => run('cat', [ENGINE_PID_FILE]).stdout.trim();
  const before = readPid();
  writeFileSync(join(HOME, 'restart'), '');
  runOrThrow('sh', ['-c', 'kill "$0"', before]);
  const isBack = (): boolean => ![before, ''].includes(readPid()) && run('docker', ['info']).status === 0;
  await eventually('the restarted Docker engine', isBack, { timeoutMs: READY_LIMIT_MS });
}

function expectOutput(what: string, args: readonly string[], expected: string): void {
  const { status, stdout, stderr } = asUser(args);
  if (status !== 0 || stdout.trim() !== expected) {
    throw new Error(
      `${what}: expected '${expected}', got status ${String(status)}, '${stdout.trim()}' ${stderr.trim()}`,
    );
  }
  log(`${what}: ${expected}`);
}

/** Checks that the root cluster has no direct network route to a node. */
function expectIsolation(proxy: string, node: string): void {
  const ids = compose(['ps', '-q', node]).trim();
  const address = runOrThrow('docker', [
    'inspect',
    '-f',
    '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}',
    ids,
  ]).trim();
  // The proxy image contains no other tools, so the probe runs in a second container on the proxy's network.
  const network = `container:${compose(['ps', '-q', proxy]).trim()}`;
  const probe = ['timeout', '3', 'bash', '-c', `: </dev/tcp/${address}/22 && echo reached || echo unreachable`];
  const { status, stdout } = run('docker', [
    'run',
    '--rm',
    '--network',
    network,
    'localhost/xylem-base/debian',
    ...probe,
  ]);
  // timeout(1) exits with 124 when the command times out.
  if (status !== 124 && stdout.trim() !== 'unreachable')
    throw new Error(
      `${proxy} must not reach ${node} (${address}) directly, but the probe exited with status ${String(status)}`,
    );
  log(`${proxy} cannot reach ${node} (${address}) directly`);
}

interface Span {
  readonly service: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
}

const WANTED_SPANS = ['xylem.dial', 'xylem.node.connect', 'xylem.connection'] as const;

async function expectTrace(): Promise<void> {
  const findTrace = (): readonly string[] | undefined => {
    const text = runInEngineNetwork('curl', ['-sS', 'http://127.0.0.1:16686/spans']);
    const spans = text
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as Span);
    const traces = Map.groupBy(spans, (span) => span.traceId);
    const complete = [...traces.values()].find((trace) =>
      WANTED_SPANS.every((name) => trace.some((span) => span.name === name)),
    );
    if (
      complete === undefined ||
      !complete.every((span) => !span.parentSpanId || complete.some(({ spanId }) => spanId === span.parentSpanId))
    )
      return undefined;
    return complete.map((span) => `${span.service}/${span.name}`);
  };
  const names = await eventually('a complete trace from root proxy to node', findTrace, { timeoutMs: SPANS_LIMIT_MS });
  log(`complete trace: ${names.join(' > ')}`);
}

/** The fields of `xylem status --json` that this check reads. */
interface Matrix {
  readonly complete: boolean;
  readonly proxies: readonly unknown[];
  readonly leaves: readonly unknown[];
}

function allClaimed(count = 3): true | undefined {
  const { status, stdout } = asUser(['xylem', 'status', '--json']);
  if (status !== 0) return undefined;
  const { complete, proxies, leaves } = JSON.parse(stdout) as Matrix;
  return complete && proxies.length === count && leaves.length === 2 ? true : undefined;
}

function removeDeployment(): void {
  run('docker-compose', ['--profile', 'metrics', 'down', '-v', '--remove-orphans', '-t', '5'], 180_000);
}

async function checkDeployment(): Promise<void> {
  // An interrupted check can leave volumes with identities from another CA.
  removeDeployment();
  const path = `PATH=${ENV['PATH'] ?? ''}:${await findDownload('conda:grpcurl')}`;
  runOrThrow('env', [path, 'sh', 'deploy/local-images.sh'], BUILD_LIMIT_MS);
  log('building the images');
  compose(['--profile', 'tools', 'build', '-q'], BUILD_LIMIT_MS);
  runInEngineNetwork('iptables', ['--insert', ...SILENT_DNS_RULE]);
  try {
    await useDeployment();
    await useReplicas();
  } finally {
    runInEngineNetwork('iptables', ['--delete', ...SILENT_DNS_RULE]);
  }
}

async function useDeployment(): Promise<void> {
  const [start = ''] = readDocumentedCommands('docker.md', '### Start');
  const started = performance.now();
  const welcome = runDocumented(start, BUILD_LIMIT_MS);
  await eventually('every root proxy claimed by both leaf clusters', allClaimed, { timeoutMs: READY_LIMIT_MS });
  log(`3 root proxies claimed by 2 leaf clusters within ${seconds(started)} s`);
  expectIsolation('p1', 'berlin-web');
  expectOutput(
    'curl through the root cluster',
    ['curl', '-sS', '-p', '-x', 'https://xylem.internal:7200', 'http://web.berlin/'],
    'Hello from berlin-web',
  );
  expectOutput('ssh through the root cluster', ['ssh', 'web.berlin', 'hostname'], 'berlin-web');
  expectOutput('ssh to the other leaf cluster', ['ssh', 'db.tokyo', 'hostname'], 'tokyo-db');
  await expectTrace();
  const [addUser = ''] = readDocumentedCommands('docker.md', '### Add a user');
  checkWelcome({
    welcome,
    addUser,
    shell: (line) => runOrThrow('sh', ['-ec', line], UPGRADE_LIMIT_MS),
    curl: (args) => runInEngineNetwork('curl', args),
    log,
  });
  await expectLateEtcdSurvived();
  expectOperatorCommands();
  await expectPausedAvoided();
  await expectUpgradeWithoutGap();
  await expectRestartsWork();
}

/** Uses the current Compose. The other checks use Debian's, which is of version 1. */
async function useReplicas(): Promise<void> {
  removeDeployment();
  const path = ENV['PATH'];
  ENV['PATH'] = `${await findDownload('conda:docker-compose')}:${path ?? ''}`;
  try {
    const awaitClaims = (count: number): Promise<unknown> =>
      eventually(`${count} claimed root proxies`, () => allClaimed(count), { timeoutMs: READY_LIMIT_MS });
    compose(['up', '-d'], 180_000);
    compose(['up', '-d', 'prometheus'], 180_000);
    await awaitClaims(3);
    await checkScaling({
      commands: readDocumentedCommands('docker.md', '### Add root proxies').join('').trim().split('\n'),
      shell: (line) => runOrThrow('sh', ['-ec', line], UPGRADE_LIMIT_MS),
      awaitClaims,
      startLoad,
      curl: (args) => runInEngineNetwork('curl', args),
      log,
    });
  } finally {
    ENV['PATH'] = path;
  }
}

function expectOperatorCommands(): void {
  const commands = [
    ['berlin-a xylem site close', 'site berlin is closed'],
    ['berlin-a xylem site open', 'site berlin is open'],
    ['berlin-a xylem doctor', 'berlin-a of site berlin is running'],
    ['p1 xylem doctor', 'p1 is running'],
    ['enrolment xylem machines ls', 'tokyo-a'],
    ['enrolment xylem status', 'registry connected'],
  ] as const;
  for (const [command, expected] of commands) {
    const output = compose(['exec', '-T', ...command.split(' ')]);
    if (!output.includes(expected)) throw new Error(`${command} does not print "${expected}":\n${output}`);
  }
  const report = compose(['exec', '-T', 'enrolment', 'sh', '-c', '! xylem doctor --production']);
  if (!report.includes('3 are reachable'))
    throw new Error(`doctor --production does not count the root proxies:\n${report}`);
  log('operator commands work in the containers');
}

function seconds(since: number): string {
  return ((performance.now() - since) / 1_000).toFixed(1);
}

/** Checks that the registry returns to the only etcd member, although the lookups of the other two hang. */
async function expectLateEtcdSurvived(): Promise<void> {
  const canWrite = (): boolean =>
    run('docker-compose', 'exec -T enrolment xylem tokens add --site probe'.split(' ')).status === 0;
  compose(['pause', 'etcd']);
  const wrote = canWrite();
  compose(['unpause', 'etcd']);
  if (wrote) throw new Error('the registry created a token while etcd was paused');
  const resumed = performance.now();
  await eventually('a write after etcd was paused', canWrite, { timeoutMs: READY_LIMIT_MS });
  log(`the registry writes ${seconds(resumed)} s after etcd was paused`);
  await eventually('every claim after etcd was paused', allClaimed, { timeoutMs: READY_LIMIT_MS });
  const rules = runInEngineNetwork('iptables', ['--list', 'DOCKER-USER', '--verbose', '--exact', '--numeric']);
  const dropped = Number(/^ *(\d+) .*DROP/m.exec(rules)?.[1] ?? 0);
  if (dropped === 0) throw new Error(`no query went to the silent name server:\n${rules}`);
  log(`the name server has ignored ${dropped} queries`);
}

/** Checks that the load balancer avoids a paused root proxy, even though its port still accepts connections. */
async function expectPausedAvoided(): Promise<void> {
  const p2 = compose(['ps', '-q', 'p2']).trim();
  const responds = (): boolean => {
    const args = ['-sk', '-m', '1', '-o', '/dev/null', `https://localhost:${PORT}/`];
    return run('nsenter', inEngineNetwork('curl', args)).status === 0;
  };
  runOrThrow('docker', ['pause', p2]);
  const paused = performance.now();
  // With round robin, one of any three consecutive connections would reach the paused proxy.
  await eventually('the load balancer avoids a paused root proxy', () => [1, 2, 3].every(responds), {
    timeoutMs: PAUSED_LIMIT_MS,
  });
  log(`the load balancer avoids a paused root proxy after ${seconds(paused)} s`);
  runOrThrow('docker', ['unpause', p2]);
}

/**
 * Keeps sessions open and repeatedly opens new connections over both routes to a node until /tmp/stop exists. An
 * agent owns the connections to its nodes, so sessions that close when their agent exits are counted separately.
 */
const LOAD = `
  for n in 1 2 3 4; do
    { ssh web.berlin 'while echo; do sleep 0.2; done' 2>/tmp/end$n >/tmp/session$n; echo "ended at $(date +%T)" >>/tmp/end$n; } &
  done
  dials=0 failed=0 lost=0 agents=0
  failed() { failed=$((failed + 1)); echo "$(date +%T) $1: $(tr '\n' ' ' </tmp/reason)"; }
  until [ -e /tmp/stop ]; do
    dials=$((dials + 2))
    curl -sS -m 10 -p -x https://xylem.internal:7200 http://web.berlin/ >/tmp/reason 2>&1
    grep -q Hello /tmp/reason || failed curl
    xylem connect web.berlin:22 </dev/null 2>/tmp/reason | grep -q SSH || failed xylem
    [ $dials -lt 20 ] || [ ! -s /tmp/session4 ] || touch /tmp/warm
  done
  for n in 1 2 3 4; do
    grep '^ended at' /tmp/end$n || continue
    cat /tmp/end$n
    if grep -q '(shutdown): the agent' /tmp/end$n; then agents=$((agents + 1)); else lost=$((lost + 1)); fi
  done
  echo "$dials new connections, $failed failed; 4 open sessions, $lost lost, $agents closed when their leaf agent stopped"`;

/** Starts `LOAD`. The result stops it and returns its summary, or throws if a connection has failed. */
async function startLoad(): Promise<() => string> {
  const load = compose(['run', '-d', '-T', 'user', 'bash', '-c', LOAD]).trim();
  await eventually(
    'the load generator is running',
    () => run('docker', ['exec', load, 'test', '-e', '/tmp/warm']).status === 0,
    { timeoutMs: READY_LIMIT_MS },
  );
  return () => {
    runOrThrow('docker', ['exec', load, 'touch', '/tmp/stop']);
    runOrThrow('docker', ['wait', load]);
    const lines = runOrThrow('docker', ['logs', load]).trim();
    runOrThrow('docker', ['rm', load]);
    if (!lines.includes(', 0 failed; 4 open sessions, 0 lost,')) throw new Error(`connections have failed:\n${lines}`);
    return lines.split('\n').at(-1) ?? '';
  };
}

async function expectUpgradeWithoutGap(): Promise<void> {
  const [upgrade = ''] = readDocumentedCommands('upgrade.md', '## Docker and Kubernetes');
  const stopLoad = await startLoad();
  const next = join(HOME, 'next');
  mkdirSync(next, { recursive: true });
  writeFileSync(join(next, 'Dockerfile'), `FROM localhost/xylem\nLABEL upgraded=${String(Date.now())}\n`);
  // Where the documented commands would build an image, create a modified image instead.
  const started = performance.now();
  runDocumented(
    upgrade.replace('docker-compose build', `docker build -q -t localhost/xylem ${next}`),
    UPGRADE_LIMIT_MS,
  );
  log(`all services replaced in ${seconds(started)} s: ${stopLoad()}`);
}

/** Checks that identities survive container replacement and that lost ones are re-enrolled automatically. */
async function expectRestartsWork(): Promise<void> {
  const starts: readonly (readonly [string, () => void])[] = [
    ['after a second docker-compose up', () => compose(['up', '-d'], 180_000)],
    ['after a root proxy and an agent lost their volumes', restartWithoutVolumes],
    ['after docker-compose down and up', recreateContainers],
  ];
  for (const [what, start] of starts) {
    start();
    await eventually(what, allClaimed, { timeoutMs: READY_LIMIT_MS });
    expectOutput(what, ['ssh', 'web.berlin', 'hostname'], 'berlin-web');
  }
}

function restartWithoutVolumes(): void {
  const gone = ['p2', 'tokyo-a'];
  compose(['rm', '-sf', ...gone], 60_000);
  runOrThrow('docker', ['volume', 'rm', ...gone.map((name) => `${PROJECT}_${name}`)]);
  compose(['up', '-d'], 180_000);
}

function recreateContainers(): void {
  compose(['down', '--remove-orphans', '-t', '10'], 180_000);
  compose(['up', '-d'], 180_000);
  compose(['run', '--rm', '-T', 'user', 'welcome'], READY_LIMIT_MS);
}

/** Makes the image in seconds, without the base images and the build of deploy/Dockerfile. */
async function importImage(): Promise<void> {
  await requirePackages('libjemalloc2');
  const executable = process.env['SHIPPED_XYLEM'] ?? (await temporaryExecutable(ROOT));
  const script = `files=$PWD/deploy/image-files.sh; image=$(mktemp -d); trap 'rm -r "$image"' EXIT; cd "$image"; chmod 755 .
    sh "$files" "$(uname -m)"; install "$0" usr/bin/xylem
    tar -c . | docker import -c 'USER 10001:10001' -c 'ENTRYPOINT ["/usr/bin/xylem"]' - localhost/xylem`;
  runOrThrow('sh', ['-ec', script, executable], BUILD_LIMIT_MS);
}

async function main(): Promise<void> {
  let failed = false;
  let engine: ChildProcess | undefined;
  try {
    await checkPackages();
    engine = startEngine();
    await eventually('the Docker engine', () => run('docker', ['info']).status === 0);
    if (KEEP) log(`to reach its published ports, run: nsenter ${inEngineNetwork('bash', []).join(' ')}`);
    await (process.argv.includes('--self-hosting') ? importImage() : checkDeployment());
    await checkSelfHosting({
      root: ROOT,
      home: join(HOME, 'self-hosting'),
      socket: SOCKET,
      run: runInEngineNetwork,
      restartEngine,
      log,
    });
    log('all checks passed');
  } catch (error) {
    failed = true;
    process.stdout.write(run('docker-compose', ['logs', '--tail=20']).stdout);
    log(error instanceof Error ? error.message : String(error));
  } finally {
    if (KEEP) engine?.unref();
    else removeDeployment();
    engine?.stdin?.end();
  }
  process.exitCode = failed ? 1 : 0;
}

await main();
