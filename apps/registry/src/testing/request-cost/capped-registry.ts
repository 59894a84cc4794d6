/** Runs a registry as a process with the memory that the Helm chart gives it, and measures what requests cost it. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { createTempDir } from '../world.ts';

export const MEMORY_CAP_MB = 512;
const MS_PER_TICK = 10;

export interface Cost {
  /** How far the resident memory rose. */
  readonly megabytes: number;
  readonly peakMegabytes: number;
  readonly cpuMs: number;
}

export interface CappedRegistry {
  readonly port: number;
  readonly enrolPort: number;
  readonly dataDir: string;
  /** The internal errors that the registry has logged. */
  readonly errors: readonly string[];
  stop(): Promise<void>;
  collectGarbage(): Promise<void>;
  measure(work: () => Promise<unknown>): Promise<Cost>;
}

/** @param earlierDir The data directory of a registry that has stopped. */
export async function startCappedRegistry(t: TestContext, earlierDir?: string): Promise<CappedRegistry> {
  const dataDir = earlierDir ?? (await createTempDir(t));
  // These are the heap sizes that Node chooses in a container with that much memory.
  const node = [
    `--max-old-space-size=${MEMORY_CAP_MB / 2}`,
    '--max-semi-space-size=1',
    '--expose-gc',
    `--import=${import.meta.resolve('./preload.ts')}`,
  ];
  const listeners = ['listen', 'enrol-listen', 'ops-listen'].map((name) => `--${name}=127.0.0.1:0`);
  const store = ['--store-kind=embedded', `--store-data-dir=${dataDir}`, `--data-dir=${dataDir}`];
  const main = join(import.meta.dirname, '../../main.ts');
  const child = spawn(process.execPath, [...node, main, '--id=r1', ...listeners, ...store], {
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
  });
  t.after(() => child.kill('SIGKILL'));
  const errors: string[] = [];
  const started = Promise.withResolvers<Pick<CappedRegistry, 'port' | 'enrolPort'>>();
  child.once('close', () => started.reject(new Error('the registry did not start')));
  createInterface(child.stdout ?? assert.fail()).on('line', (line) => {
    if (line.includes('"event":"service.started"')) started.resolve(JSON.parse(line) as CappedRegistry);
    if (line.includes('"level":"error"')) errors.push(line.slice(0, 1_000));
  });
  const { port, enrolPort } = await started.promise;
  const read = (file: string): string => readFileSync(`/proc/${child.pid}/${file}`, 'utf8');
  const readMegabytes = (key: string): number =>
    Number(new RegExp(`${key}:\\s*(\\d+)`).exec(read('status'))?.[1]) >> 10;
  const readPeak = (): number => readMegabytes('VmHWM');
  // The kernel's limit also counts memory that is mapped but unused, such as the space for compiled code.
  const capMegabytes = MEMORY_CAP_MB + readMegabytes('VmData') - readMegabytes('VmRSS');
  execFileSync('prlimit', [`--pid=${child.pid}`, `--data=${capMegabytes * 2 ** 20}`, '--core=0']);
  const readCpu = (): number => {
    const [user, system] = read('stat').replace(/.*\) /, '').split(' ').slice(11);
    return (Number(user) + Number(system)) * MS_PER_TICK;
  };
  const collectGarbage = async (): Promise<void> => {
    child.send('collect');
    await once(child, 'message');
  };
  const measure = async (work: () => Promise<unknown>): Promise<Cost> => {
    // Resets the peak to the current size.
    writeFileSync(`/proc/${child.pid}/clear_refs`, '5');
    const [before, cpuBefore] = [readPeak(), readCpu()];
    await work();
    const peakMegabytes = readPeak();
    return { megabytes: peakMegabytes - before, peakMegabytes, cpuMs: readCpu() - cpuBefore };
  };
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL');
    await once(child, 'close');
  };
  return { port, enrolPort, dataDir, errors, stop, collectGarbage, measure };
}
