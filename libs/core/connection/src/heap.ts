import { setFlagsFromString } from 'node:v8';
import { memoryBudgetUsed } from './memory-budget.ts';

/**
 * V8 flags for a process that forwards data. Payload that is not pooled, such as that of web apps and SSH channels,
 * is allocated outside the heap but counts against its limits, which by default triggers dozens of full collections
 * per second.
 *
 * These flags let the heap grow to four times its live size and collect the young generation when it is a quarter full.
 * Short-lived buffers are then freed before they trigger a full collection.
 */
const FORWARDING_FLAGS = ['--heap-growing-percent=300', '--minor-gc-task-trigger=25'];
/**
 * V8 flags for a busy process. They override two defaults:
 *
 * - V8 shrinks the heap and discards bytecode after 8 s of idle, which makes the next dials about 25% slower. Do not
 *   lower `--memory-reducer-gc-count` instead: V8 aborts if it has already run more collections.
 * - V8 optimizes a function only after 3,000 calls. Optimizing sooner saves about an eighth of each dial's CPU time.
 */
const BUSY_FLAGS = ['--memory-reducer-delay-ms=30000', '--no-flush-bytecode', '--invocation-count-for-turbofan=500'];
const BUSY_CONNECTION_COUNT = 100;
/**
 * Above this share of the memory budget, heap growth is reduced, because a heap of four times its live size might not
 * fit.
 */
const TIGHT_HEAP_SHARE = 0.25;

let connections = 0;
let isTight = false;

/** Tunes V8 as the number of connections grows, so that unused processes stay small. Call it for each connection. */
export function tuneHeap(): void {
  connections += 1;
  if (connections === 1) FORWARDING_FLAGS.forEach(setFlagsFromString);
  if (connections === BUSY_CONNECTION_COUNT) BUSY_FLAGS.forEach(setFlagsFromString);
  const wasTight = isTight;
  isTight = memoryBudgetUsed() > TIGHT_HEAP_SHARE;
  if (isTight !== wasTight) setFlagsFromString(`--heap-growing-percent=${isTight ? 50 : 300}`);
}
