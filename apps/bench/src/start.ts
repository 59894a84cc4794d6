import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { xylemCommand, ECHO_PORT, USER } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { programPath, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { medianOf } from './report.ts';
import { READY_MS, freePort, retryUntilReady, runCommand, startListening, xylemVersion } from './run.ts';
import type { BenchCommand, BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';
import { assertPathTaken, startTailnet } from './tailscale/tailnet.ts';
import { createUserHome, startUp } from './user-home.ts';
import type { UserHome } from './user-home.ts';

/** `time` runs the command once, and resolves with its duration in milliseconds. */
type Contestant = readonly [row: string, column: string, time: () => Promise<number>];

const TABLE = 'Startup time';
const COMMANDS_PER_ROUND = 5;
/** Lets the previous command's connection finish closing. */
const PAUSE_MS = 50;
const NODE = 'shell.office';
const POLICY = `rules:
  - { name: work, allow: [${USER}], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }
`;

/** Measures everyday commands beside plain ssh and Tailscale. Needs its own network namespace. */
export async function benchStartup(run: BenchRun): Promise<void> {
  const servers: SshdProcess[] = [];
  try {
    await compareCommands(run, servers);
  } finally {
    await Promise.all(servers.map((server) => server.dispose()));
  }
}

async function compareCommands(run: BenchRun, servers: SshdProcess[]): Promise<void> {
  const { options, report } = run;
  report.version('xylem', xylemVersion());
  const tailnet = await startTailnet(run);
  const rig = await run.createRig({ policy: POLICY });
  const key = join(rig.directory, 'key');
  await runCommand([programPath('ssh-keygen', 'openssh-client'), '-q', '-t', 'ed25519', '-N', '', '-f', key]);
  const config = [`AuthorizedKeysFile ${key}.pub`];
  const sshd = await startSshd({ config });
  servers.push(sshd);
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const nodes = [{ name: 'shell', ports: [{ port: 22, address: sshd.address }] }];
  const agents = [
    await rig.startAgent('berlin', 'a1', { root }),
    await rig.startAgent('office', 'a1', { root, config: { nodes } }),
  ];
  for (const { name } of agents)
    await rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded, name)[0], READY_MS);
  writeFileSync(join(sshd.directory, 'authorities'), await runCommand(userCommand(rig, root, 'ssh-authority', NODE)));
  const port = await freePort(rig);
  await startListening(rig, 'forward', userCommand(rig, root, 'forward', `${port}:${NODE}:22`), port);
  const [alone, withUp] = [await createUserHome(rig, 'alone', root), await createUserHome(rig, 'with-up', root)];
  await startUp(rig, withUp);

  const xylem = xylemCommand();
  const ssh: BenchCommand = [
    ...alone.launcher,
    'ssh',
    '-F',
    'none',
    '-i',
    key,
    '-o',
    'StrictHostKeyChecking=accept-new',
  ];
  const plainSsh = (address: string): Contestant[2] => timed(alone, [...ssh, `ssh://${address}`, 'true']);
  const contestants: Contestant[] = [
    ['xylem --version', 'xylem', timed(alone, [...xylem, '--version'])],
    ['xylem connect to the first byte', 'xylem', () => timeConnect(rig, root)],
    ['xylem profiles ls', 'xylem', timed(alone, [...xylem, 'profiles', 'ls'])],
    ...Object.entries({ xylem: alone, 'with xylem up': withUp }).flatMap(([column, home]): Contestant[] => [
      ['xylem ls', column, timed(home, [...xylem, 'ls'])],
      ['xylem ssh node true', column, timed(home, [...home.launcher, ...xylem, 'ssh', NODE, 'true'])],
      ['ssh node true, installed configuration', column, timed(home, [...home.launcher, 'ssh', NODE, 'true'])],
    ]),
    ['ssh node true, through xylem forward', 'xylem', plainSsh(`127.0.0.1:${port}`)],
    ['ssh node true, no tunnel', 'other', plainSsh(sshd.address)],
  ];
  for (const { path, launcher, host } of tailnet?.sites ?? []) {
    servers.push(await startSshd({ launcher, config: [...config, `ListenAddress ${host}:22`] }));
    contestants.push([`ssh node true, Tailscale ${path}`, 'other', plainSsh(host)]);
  }
  if (tailnet !== undefined)
    contestants.push(['tailscale status', 'other', timed(alone, [...tailnet.user.cli, 'status'])]);

  for (const [, , time] of contestants) await retryUntilReady(agents, time);
  for (let round = 0; round < options.rounds; round += 1) await measureRound(run, contestants);
  for (const site of tailnet?.sites ?? []) await assertPathTaken(site);
  report.about(
    `Each measurement starts a new process. One earlier run has filled the page cache and fetched certificates and host keys. The commands take turns, and each round reports the median of ${COMMANDS_PER_ROUND} runs. Rounds: ${options.rounds}.`,
    "All SSH servers have the same settings. `xylem ssh` and the installed configuration log in with Xylem's certificate, and the others with an Ed25519 key. Every SSH command runs through nsenter, which gives it a private home directory.",
  );
}

async function measureRound({ report }: BenchRun, contestants: readonly Contestant[]): Promise<void> {
  const samples = contestants.map(([row, column, time]) => ({ row, column, time, times: new Array<number>() }));
  for (let count = 0; count < COMMANDS_PER_ROUND; count += 1)
    for (const { time, times } of samples) times.push(await delay(PAUSE_MS).then(time));
  for (const { row, column, times } of samples) report.record(TABLE, `ms, ${row}`, column, medianOf(times));
}

function timed({ env }: UserHome, command: BenchCommand): () => Promise<number> {
  return async () => {
    const startedAt = performance.now();
    await runCommand(command, env);
    return performance.now() - startedAt;
  };
}

async function timeConnect(rig: Rig, root: string): Promise<number> {
  const startedAt = performance.now();
  const child = rig.connectThrough([root], `echo.berlin:${ECHO_PORT}`, { XDG_CONFIG_HOME: rig.directory });
  let ms: number | undefined;
  child.stdin.write('x');
  child.stdout.once('data', () => {
    ms = performance.now() - startedAt;
    child.stdin.end();
  });
  const [code] = await once(child, 'close');
  if (ms === undefined) throw new Error(`xylem connect exited with ${code} before the first byte`);
  return ms;
}
