/** The model has its own network, mounts and process IDs. It can reach nothing else, and leaves nothing running. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { guardChild } from '@xylem/testkit';
import { loadConfig } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import type * as z from 'zod';
import { HAS_LOOP_DEVICES } from '../operations/loop-disk.ts';

const UNSHARE = ['--net', '--mount', '--pid', '--kill-child', '--mount-proc'];
/** The shell stays as process 1, and reaps orphans. */
const INIT = ['sh', '-c', '"$@"; exit $?', 'init'];

/** Why the model cannot run here, or false. */
export function findObstacle(): string | false {
  const canRun = HAS_LOOP_DEVICES && spawnSync('unshare', [...UNSHARE, 'true']).status === 0;
  return !canRun && 'needs root on Linux, to create namespaces and loop devices';
}

/** Runs the model for a test, and returns its exit status and output, separated by a space. */
export function runModel(signal: AbortSignal, ...args: readonly string[]): Promise<string> {
  return runProgram(join(import.meta.dirname, 'main.ts'), signal, args);
}

export async function runProgram(file: string, signal: AbortSignal, args: readonly string[]): Promise<string> {
  const child = spawn(process.execPath, [file, ...args], { signal });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return `${child.exitCode} ${stdout}${stderr}`;
}

/** Returns the flags of `npm run NAME`. Exits after --help, and with 2 if the program cannot run. */
export function readModelFlags<Schema extends z.ZodObject>(
  name: string,
  summary: string,
  schema: Schema,
): z.output<Schema> {
  const input = { argv: process.argv.slice(2), env: {} };
  const outcome = loadConfig({ service: `npm run ${name} --`, version: VERSION, summary, schema }, input);
  const obstacle = findObstacle();
  if (outcome.kind === 'loaded' && !obstacle) return outcome.config;
  if (outcome.kind === 'shown') console.log(outcome.text);
  else console.error(outcome.kind === 'loaded' ? `npm run ${name} ${obstacle}` : outcome.text);
  process.exit(outcome.kind === 'shown' ? 0 : 2);
}

/** Starts this program again in new namespaces and an empty directory, calls `run` there, and exits with its result. */
export async function runIsolated(name: string, run: () => Promise<number>): Promise<never> {
  // The end of the inner process ends every other process in its namespace.
  if (prepareNamespaces()) process.exit(await run());
  const cwd = mkdtempSync(join(tmpdir(), `xylem-${name}-`));
  const child = spawn('unshare', [...UNSHARE, ...INIT, ...process.argv], { cwd, stdio: 'inherit' });
  guardChild(child, cwd);
  child.ref();
  await once(child, 'exit');
  if (child.exitCode === 0) rmSync(cwd, { recursive: true });
  else console.error(`the logs are in ${cwd}`);
  process.exit(child.exitCode ?? 1);
}

/** Sets up the namespaces that `runIsolated` has created. Returns false outside of them. */
function prepareNamespaces(): boolean {
  if (process.ppid !== 1 || Object.keys(networkInterfaces()).length > 0) return false;
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  // libfaketime names its semaphores after process IDs, which other runs have too.
  execFileSync('mount', ['-t', 'tmpfs', 'shm', '/dev/shm']);
  return true;
}
