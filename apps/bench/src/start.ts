import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { xylemCommand, ECHO_PORT } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { medianOf } from './report.ts';
import { retryUntilReady, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { startTailnet } from './tailscale/tailnet.ts';
import { createUserHome, startUp, timed } from './user-home.ts';

/** `time` runs the command once, and resolves with its duration in milliseconds. */
type Contestant = readonly [row: string, column: string, time: () => Promise<number>];

const TABLE = 'Startup time';
const COMMANDS_PER_ROUND = 5;
/** Lets the previous command's connection finish closing. */
const PAUSE_MS = 50;

/** Measures everyday commands beside Tailscale. Needs its own network namespace. */
export async function benchStartup(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  report.version('xylem', xylemVersion());
  const tailnet = await startTailnet(run);
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const agent = await rig.startAgent('berlin', 'a1', { root });
  const [alone, withUp] = [await createUserHome(rig, 'alone', root), await createUserHome(rig, 'with-up', root)];
  await startUp(rig, withUp);
  const xylem = xylemCommand();
  const contestants: Contestant[] = [
    ['xylem --version', 'xylem', timed(alone, [...xylem, '--version'])],
    ['xylem connect to the first byte', 'xylem', () => timeConnect(rig, root)],
    ['xylem profiles ls', 'xylem', timed(alone, [...xylem, 'profiles', 'ls'])],
    ['xylem ls', 'xylem', timed(alone, [...xylem, 'ls'])],
    ['xylem ls', 'with xylem up', timed(withUp, [...xylem, 'ls'])],
  ];
  if (tailnet !== undefined)
    contestants.push(['tailscale status', 'other', timed(alone, [...tailnet.user.cli, 'status'])]);
  for (const [, , time] of contestants) await retryUntilReady([agent], time);
  for (let round = 0; round < options.rounds; round += 1) await measureRound(run, contestants);
  report.about(
    `Each measurement starts a new process, with a warm page cache. The commands are interleaved, and each round reports the median of ${COMMANDS_PER_ROUND} runs. Rounds: ${options.rounds}.`,
  );
}

async function measureRound({ report }: BenchRun, contestants: readonly Contestant[]): Promise<void> {
  const samples = contestants.map(([row, column, time]) => ({ row, column, time, times: new Array<number>() }));
  for (let count = 0; count < COMMANDS_PER_ROUND; count += 1)
    for (const { time, times } of samples) times.push(await delay(PAUSE_MS).then(time));
  for (const { row, column, times } of samples) report.record(TABLE, `ms, ${row}`, column, medianOf(times));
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
