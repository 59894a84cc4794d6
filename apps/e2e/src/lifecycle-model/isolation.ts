/** The model has its own network, mounts and process IDs. It can reach nothing else, and leaves nothing running. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { guardChild } from '@xylem/testkit';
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
export async function runModel(signal: AbortSignal, ...args: readonly string[]): Promise<string> {
  const child = spawn(process.execPath, [join(import.meta.dirname, 'main.ts'), ...args], { signal });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return `${child.exitCode} ${stdout}${stderr}`;
}

/** Runs this program again in new namespaces, and returns its exit status. */
export async function runIsolated(cwd: string): Promise<number> {
  const child = spawn('unshare', [...UNSHARE, ...INIT, ...process.argv], { cwd, stdio: 'inherit' });
  guardChild(child, cwd);
  child.ref();
  await once(child, 'exit');
  return child.exitCode ?? 1;
}

/** Sets up the namespaces that `runIsolated` has created. Returns false outside of them. */
export function prepareNamespaces(): boolean {
  if (process.ppid !== 1 || Object.keys(networkInterfaces()).length > 0) return false;
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  // libfaketime names its semaphores after process IDs, which other runs have too.
  execFileSync('mount', ['-t', 'tmpfs', 'shm', '/dev/shm']);
  return true;
}
