import { execFileSync, spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import type { Hash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, copyFileSync, createReadStream, openSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { EVENT } from '@xylem/service';
import { startHaproxy, startSshd } from '@xylem/testkit';
import { WebSocketServer } from 'ws';
import { startPostgres, xylemCommand, ECHO_PORT } from '@xylem/harness';
import { freePort, helperCommand, retryUntilReady, startListening, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { assertConnectionsSealed, userCommand } from './sealing.ts';
import { echoLines, Flow, killChildren, runAlongside, waitForSuccess } from './workload.ts';
import type { Workload } from './workload.ts';

const TABLE = 'Longest pause during a failure, in ms';
const MIB = 1_048_576;
const PROXIES = ['p1', 'p2', 'p3'] as const;
const SHELLS = 20;
/** The copy must run long enough to span all injected failures. */
const COPY_SECONDS = 150;
const PARTITION_MS = 20_000;
const SETTLE_MS = 3_000;
const RECOVERY_MS = 60_000;
const POLL_MS = 10;
/** About 200 MB of data. At this rate, the dump lasts longer than the copy, even with 30 MB of it in buffers. */
const ROWS = 5_000_000;
const READ_BYTES_PER_MS = 1_100;

/**
 * Runs a file copy, a database dump, a WebSocket and SSH shells while each root proxy, the load balancer and the
 * agents' network link fail in turn.
 */
export async function benchFailover({ rig, options, report }: BenchRun): Promise<void> {
  report.version('xylem', xylemVersion());
  await rig.startRegistry();
  const proxies = await Promise.all(PROXIES.map((id) => rig.startProxy(id)));
  const servers = proxies.map(({ id, addresses }) => ({ name: id, address: addresses.public }));
  const balancer = await startHaproxy({ mode: 'roundrobin', servers });
  const linkPort = await freePort(rig);
  const relay = await startListening(
    rig,
    'agent-link',
    helperCommand('relay', `${linkPort}`, balancer.address),
    linkPort,
  );
  const sshd = await startSshd();
  const databasePort = await freePort(rig);
  const database = await startPostgres(databasePort);
  const rows = `create table numbers as select i, md5(i::text) from generate_series(1, ${ROWS}) i`;
  execFileSync('psql', [...databaseArgs(databasePort), '-qc', rows]);
  const sockets = new WebSocketServer({ host: '127.0.0.1', port: await freePort(rig) });
  sockets.on('connection', (socket) => socket.on('message', (message, binary) => socket.send(message, { binary })));
  const since = performance.now();
  const nodes = { berlin: sshd.address, oslo: `127.0.0.1:${databasePort}`, lima: `127.0.0.1:${sockets.options.port}` };
  for (const [leaf, echo] of Object.entries(nodes))
    await rig.startAgent(leaf, 'a1', { root: `127.0.0.1:${linkPort}`, echo });
  const claims = (from: number): number =>
    rig.recorder.lines.filter(({ event, at }) => event === EVENT.claimGranted && at > from).length;
  const claimed = (count: number, from: number): Promise<unknown> =>
    rig.recorder.until(`${count} claims`, () => claims(from) >= count || undefined, RECOVERY_MS);
  const agents = Object.keys(nodes).length;
  await claimed(agents * PROXIES.length, since);

  const client = { ...process.env, XYLEM_CONFIG: rig.clientConfig([balancer.address]) };
  const forwarded = { oslo: await freePort(rig), lima: await freePort(rig) };
  const ports = Object.entries(forwarded).map(([leaf, port]) => `${port}:echo.${leaf}:${ECHO_PORT}`);
  await startListening(rig, 'forward', userCommand(rig, balancer.address, 'forward', ...ports), forwarded.lima);
  try {
    const ssh = { key: userKey(rig.directory, sshd.directory), client, command: xylemCommand().join(' ') };
    const interactive = { WebSocket: echoWebSocket(forwarded.lima), [`${SHELLS} shells`]: shells(ssh) };
    await runAlongside(interactive, untilStarted(interactive));
    const running: Readonly<Record<string, Workload>> = {
      scp: copy(rig.directory, options.mib, ssh),
      pg_dump: dump(forwarded.oslo, databasePort),
      ...interactive,
    };
    const all = Object.values(running).flatMap(({ flows }) => flows);
    const during = async (what: string, act: () => Promise<unknown>): Promise<void> => {
      await delay(SETTLE_MS);
      for (const flow of all) flow.take();
      await act();
      await delay(SETTLE_MS);
      const until = performance.now() + RECOVERY_MS;
      while (all.some(({ stalledMs }) => stalledMs > SETTLE_MS / 2) && performance.now() < until) await delay(POLL_MS);
      for (const [kind, { flows }] of Object.entries(running)) {
        report.record(TABLE, what, kind, Math.max(...flows.map((flow) => flow.take())));
      }
      // A slow reader notices the loss of its lane, and resumes, only after it has read what was on the way.
      await retryUntilReady([], () => assertConnectionsSealed(rig, balancer.address, all.length));
    };
    const fail = async (): Promise<void> => {
      await untilStarted(running);
      await during('no failure', () => delay(SETTLE_MS));
      for (const { id, service } of proxies) {
        await during(`root proxy ${id} killed`, async () => {
          service.kill('SIGKILL');
          await service.exited;
        });
        const restartedAt = performance.now();
        await rig.startProxy(id);
        await claimed(agents, restartedAt);
      }
      await during('load balancer restarted', () => balancer.restart());
      await during(`agents' network link down for ${PARTITION_MS / 1_000} s`, async () => {
        relay.kill('SIGSTOP');
        await delay(PARTITION_MS);
        relay.kill('SIGCONT');
      });
    };
    await runAlongside(running, fail());
    for (const { end } of Object.values(running)) end?.();
    await Promise.all(Object.values(running).map(({ done }) => done));
  } finally {
    killChildren();
    sockets.close();
    await Promise.all([balancer.dispose(), sshd.dispose(), database.stop()]);
  }
  report.about(
    `An scp copy of ${options.mib} MiB, a pg_dump of ${ROWS} rows, a WebSocket and ${SHELLS} shells ran throughout, using xylem connect and xylem forward.`,
    'After each failure, xylem top showed that every connection was sealed.',
    'Digests and echoes were compared to verify that every byte arrived exactly once.',
  );
}

async function untilStarted(workloads: Readonly<Record<string, Workload>>): Promise<void> {
  const flows = Object.values(workloads).flatMap((workload) => workload.flows);
  while (!flows.every(({ hasProgressed }) => hasProgressed)) await delay(POLL_MS);
}

interface Ssh {
  readonly key: string;
  readonly client: NodeJS.ProcessEnv;
  /** Shell command that runs `xylem`. */
  readonly command: string;
}

/** Creates a user key that the SSH server accepts. */
function userKey(directory: string, server: string): string {
  const key = join(directory, 'user_key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  copyFileSync(`${key}.pub`, join(server, 'authorized_keys'));
  return key;
}

function sshOptions({ key, command }: Ssh): readonly string[] {
  const options = {
    IdentityFile: key,
    StrictHostKeyChecking: 'no',
    UserKnownHostsFile: '/dev/null',
    LogLevel: 'ERROR',
    ProxyCommand: `${command} connect echo.berlin:${ECHO_PORT}`,
  };
  return ['-F', 'none', ...Object.entries(options).flatMap(([name, value]) => ['-o', `${name}=${value}`])];
}

function copy(directory: string, mib: number, ssh: Ssh): Workload {
  const [from, to] = [join(directory, 'here'), join(directory, 'there')];
  const file = openSync(from, 'w');
  for (let count = 0; count < mib; count += 1) writeSync(file, randomBytes(MIB));
  closeSync(file);
  const kilobits = Math.ceil((mib * 8 * 1_024) / COPY_SECONDS);
  const scp = spawn('scp', [...sshOptions(ssh), '-l', `${kilobits}`, from, `node:${to}`], {
    env: ssh.client,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const flow = new Flow();
  let size = 0;
  const poller = setInterval(() => {
    const now = statSync(to, { throwIfNoEntry: false })?.size ?? 0;
    if (now > size) flow.recordProgress();
    size = now;
  }, POLL_MS);
  const done = async (): Promise<void> => {
    await waitForSuccess(scp, 'scp');
    clearInterval(poller);
    const [sent, arrived] = await Promise.all([hashFile(from), hashFile(to)]);
    if (sent !== arrived) throw new Error('scp: the copy differs');
  };
  return { flows: [flow], done: done() };
}

async function hashFile(path: string): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash);
  return hash.digest('hex');
}

function databaseArgs(port: number): readonly string[] {
  return ['-h', '127.0.0.1', '-p', `${port}`, '-U', 'app', '-d', 'postgres'];
}

/** Dumps the database both through Xylem and directly, and compares the results. */
function dump(port: number, direct: number): Workload {
  const flow = new Flow();
  const hashDump = async (at: number, onRead: (bytes: number) => Promise<unknown> | undefined): Promise<string> => {
    // By default pg_dump generates a random restrict key, which would make the two dumps differ.
    const dumping = spawn('pg_dump', [...databaseArgs(at), '--restrict-key=bench'], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const hash: Hash = createHash('sha256');
    const exited = waitForSuccess(dumping, 'pg_dump');
    for await (const piece of dumping.stdout as AsyncIterable<Buffer>) {
      hash.update(piece);
      await onRead(piece.length);
    }
    await exited;
    return hash.digest('hex');
  };
  let isHurried = false;
  // The pause depends on the size of the piece, which varies with the machine's speed.
  const slowly = (bytes: number): Promise<unknown> | undefined => {
    flow.recordProgress();
    return isHurried ? undefined : delay(bytes / READ_BYTES_PER_MS);
  };
  const done = async (): Promise<void> => {
    const through = await hashDump(port, slowly);
    if (through !== (await hashDump(direct, () => undefined))) throw new Error('pg_dump: the rows differ');
  };
  return { flows: [flow], done: done(), end: () => (isHurried = true) };
}

function echoWebSocket(port: number): Workload {
  const flow = new Flow();
  let isStopped = false;
  const done = async (): Promise<void> => {
    const socket = new WebSocket(`ws://127.0.0.1:${port}`);
    await once(socket, 'open');
    for (let count = 0; !isStopped; count += 1) {
      const answer = once(socket, 'message');
      socket.send(`message ${count}`);
      const [{ data }] = await answer;
      if (data !== `message ${count}`) throw new Error(`WebSocket: ${data} was echoed for message ${count}`);
      flow.recordProgress();
      await delay(POLL_MS);
    }
    socket.close();
  };
  return { flows: [flow], done: done(), end: () => (isStopped = true) };
}

/** Opens shells one after another, because sshd rejects too many concurrent handshakes. */
function shells(ssh: Ssh): Workload {
  const flows = Array.from({ length: SHELLS }, () => new Flow());
  let isStopped = false;
  const runShell = async (flow: Flow, before: Promise<void>, answered: () => void): Promise<void> => {
    await before;
    const shell = spawn('ssh', [...sshOptions(ssh), 'node', 'cat'], {
      env: ssh.client,
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const onEcho = (): void => {
      flow.recordProgress();
      answered();
    };
    await echoLines(shell, 'ssh', () => isStopped, onEcho);
  };
  let before = Promise.resolve();
  const all = flows.map((flow) => {
    const first = Promise.withResolvers<void>();
    const done = runShell(flow, before, first.resolve);
    before = first.promise;
    return done;
  });
  return { flows, done: Promise.all(all).then(() => undefined), end: () => (isStopped = true) };
}
