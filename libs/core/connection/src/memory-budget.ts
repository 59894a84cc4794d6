/**
 * The memory budget of this process. It adds up estimates instead of reading the resident size, which stays high after
 * a burst of traffic although the memory can be reused.
 */
import { detectMemoryLimit } from './memory-limit.ts';

const MIB = 1_048_576;
const IDLE_PROCESS_BYTES = 80 * MIB;

let limitBytes = detectMemoryLimit();
let setAsideBytes = 0;

export function availableMemoryBytes(): number {
  return limitBytes - setAsideBytes;
}

/** Replaces the detected limit, if one is configured. Call it before the first connection. */
export function setMemoryLimit(mebibytes: number | undefined): void {
  if (mebibytes !== undefined) limitBytes = mebibytes * MIB;
}

/** Sets memory aside for another process that shares this process's limit, up to a quarter of that limit. */
export function setMemoryAside(mebibytes: number): void {
  setAsideBytes = Math.min(mebibytes * MIB, limitBytes / 4);
}

/**
 * Returns the memory budget. It excludes the size of the idle process. It also leaves a quarter of the available memory
 * for garbage, kernel socket buffers, the growth of open connections and the reserve for signed-in users.
 */
export function memoryBudgetBytes(memoryBytes = availableMemoryBytes()): number {
  return Math.max(16 * MIB, 0.75 * memoryBytes - IDLE_PROCESS_BYTES);
}

/**
 * Estimated size of each object in bytes, without buffered payload. A connection includes the 96 KiB by which TLS
 * buffers grow during a transfer, because all connections may transfer at once. A pending dial is counted as a sealed
 * connection, which it may become.
 */
export const MEMORY_COST = { connection: 163_840, lane: 98_304, tunnel: 131_072, dial: 360_448 } as const;
/**
 * Used instead of `MEMORY_COST.connection` until an anonymous visitor transfers bulk data, which most visitors never
 * do.
 */
export const QUIET_VISITOR_BYTES = 98_304;

/** The largest share of the budget that tunnels may use. The rest is left for connections. */
const TUNNEL_SHARE = 0.9;

/**
 * Whether one more tunnel fits. Tunnels do not grow as connections do, so they need no headroom, and this check ignores
 * the memory that is set aside for another process.
 */
export function hasMemoryForTunnel(openTunnels: number): boolean {
  return openTunnels * MEMORY_COST.tunnel < TUNNEL_SHARE * memoryBudgetBytes(limitBytes);
}

export function tunnelChargeBytes(tunnels: number): number {
  return Math.min(tunnels * MEMORY_COST.tunnel, Math.floor(TUNNEL_SHARE * memoryBudgetBytes()));
}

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

/** An adjustable charge against the budget. Its owner must set it to zero when done. */
export class MemoryCharge {
  #bytes = 0;

  set(bytes: number): void {
    chargeMemory(bytes - this.#bytes);
    this.#bytes = bytes;
  }
}

/** Returns the share of the budget that is in use. Open connections can take it above 1. */
export function memoryBudgetUsed(): number {
  return usedBytes / memoryBudgetBytes();
}

/** Reports whether memory is scarce enough that callers should save memory at the cost of speed. */
export function isMemoryLow(): boolean {
  return memoryBudgetUsed() >= 0.75;
}

/** Reports whether open connections have also used up the memory that lies outside the budget. */
export function isMemoryExhausted(): boolean {
  return usedBytes > Math.max(1.25 * memoryBudgetBytes(), availableMemoryBytes() - IDLE_PROCESS_BYTES);
}

/**
 * Returns the reason to refuse a new dial if the budget is used up. The caller prefixes a subject, such as "the agent".
 */
export function checkMemoryBudget(): string | undefined {
  if (memoryBudgetUsed() < 1) return undefined;
  return `has no memory for more connections (limit ${Math.round(limitBytes / MIB)} MiB); close some, or give it more memory and restart it`;
}
