/**
 * Returns memory to the operating system after a period of high load. V8 would otherwise keep its free pages
 * indefinitely.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { ReclaimSchedule, SAMPLE_INTERVAL_MS } from './reclaim-schedule.ts';

/**
 * Largest heap for which a collection is forced. A forced collection is not incremental, so on a larger heap it would
 * pause the process for too long.
 */
const MAX_COLLECTED_HEAP_BYTES = 128 * 1_048_576;
/** Delay before measuring the result of a collection, because V8 frees the collected buffers on another thread. */
const SWEEP_MS = 1_000;

let open = 0;
let opened = 0;
let timer: NodeJS.Timeout | undefined;

/** Counts a connection or lane that opens or closes. */
export function countOpen(change: 1 | -1): void {
  open += change;
  if (change === 1) opened += 1;
  if (timer === undefined) reclaimWhenQuiet();
}

/**
 * Starts monitoring this process's memory, to reclaim it in quiet periods. The first connection calls this
 * automatically.
 */
export function reclaimWhenQuiet(): void {
  if (timer !== undefined) return;
  const schedule = new ReclaimSchedule();
  let lastCpuMs = readCpuMs();
  timer = setInterval(() => {
    const [residentBytes, cpuMs] = [readResidentBytes(), readCpuMs() - lastCpuMs];
    lastCpuMs += cpuMs;
    const sample = { cpuMs, open, opened };
    opened = 0;
    if (residentBytes === undefined || !schedule.isDue({ ...sample, residentBytes })) return;
    if (getHeapStatistics().used_heap_size <= MAX_COLLECTED_HEAP_BYTES) shrinkHeap();
    setTimeout(() => schedule.reclaimed(readResidentBytes() ?? residentBytes), SWEEP_MS).unref();
  }, SAMPLE_INTERVAL_MS).unref();
}

/**
 * Forces a collection that also releases empty pages. An ordinary collection keeps empty pages in a pool, which V8's
 * heap statistics do not show.
 */
function shrinkHeap(): void {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('globalThis.gc') as NodeJS.GCFunction | undefined;
  setFlagsFromString('--no-expose-gc');
  collect?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}

function readCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Returns undefined if the process has no descriptor left to read /proc with. */
function readResidentBytes(): number | undefined {
  try {
    return process.memoryUsage.rss();
  } catch {
    return undefined;
  }
}
