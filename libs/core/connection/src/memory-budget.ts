/**
 * The memory budget of this process. It adds up estimates instead of reading the resident size, which stays high after a
 * load although the memory is free for the next one.
 */
import { totalmem } from 'node:os';

const MIB = 1_048_576;

/** Memory available to this process: the container limit, or else the machine's total memory. */
export const AVAILABLE_MEMORY_BYTES = Math.min(totalmem(), process.constrainedMemory() || Infinity);
const IDLE_PROCESS_BYTES = 80 * MIB;
/** A quarter of the memory is left for garbage, the kernel's sockets and the growth of open connections. */
export const MEMORY_BUDGET_BYTES = Math.max(16 * MIB, 0.75 * AVAILABLE_MEMORY_BYTES - IDLE_PROCESS_BYTES);

/**
 * Bytes that each object takes without buffered payload. A connection includes 96 KiB by which TLS buffers grow when it
 * transfers, as all may do at once. A pending dial counts as the sealed connection it may become.
 */
export const MEMORY_COST = { connection: 163_840, lane: 98_304, tunnel: 131_072, dial: 360_448 } as const;

let usedBytes = 0;

/** Adds to the memory in use, or subtracts from it. */
export function chargeMemory(bytes: number): void {
  usedBytes += bytes;
}

/** Counts `bytes` until `work` settles. */
export function chargeMemoryDuring<Result>(bytes: number, work: Promise<Result>): Promise<Result> {
  chargeMemory(bytes);
  return work.finally(() => chargeMemory(-bytes));
}

/** An amount that changes. Its owner must set it to zero in the end. */
export class MemoryCharge {
  #bytes = 0;

  set(bytes: number): void {
    chargeMemory(bytes - this.#bytes);
    this.#bytes = bytes;
  }
}

/** Returns the share of the budget that is in use. Open connections can take it above 1. */
export function memoryBudgetUsed(): number {
  return usedBytes / MEMORY_BUDGET_BYTES;
}

/** Reports whether to give up speed for memory. */
export function isMemoryLow(): boolean {
  return memoryBudgetUsed() >= 0.75;
}

/** Returns why a new dial must be refused, if it must. The text follows the name of the process. */
export function checkMemoryBudget(): string | undefined {
  if (memoryBudgetUsed() < 1) return undefined;
  return `has no memory for more connections (limit ${Math.round(AVAILABLE_MEMORY_BYTES / MIB)} MiB); close some, or give it more memory and restart it`;
}
