import { FORMAT_KEY } from './format.ts';
import type { Snapshot } from './snapshot.ts';

/** What to write into a store, and what to do if it is not empty. */
export interface RestoreRequest {
  readonly records: Snapshot['records'];
  /** The restored store's revision will be higher than both this value and the store's current revision. */
  readonly minRevision: bigint;
  /** Replace existing records. */
  readonly force: boolean;
}

/** A restore was refused and nothing was changed. The message is one line and names the remedy. */
export class RestoreRefusedError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'RestoreRefusedError';
  }
}

/** Revision increment that the etcd documentation recommends for `--bump-revision`. */
const BUMP = 1_000_000_000n;

/**
 * Returns a revision higher than any that the original store can have reached since the snapshot was taken, so that
 * revisions and fencing tokens never decrease.
 *
 * The estimate relies on two facts: stores average far less than one write per millisecond, and an embedded store
 * advances its revision to the current Unix time in milliseconds at each start.
 */
export function revisionAfterRestore(revision: bigint, takenAtMs: number, nowMs: number): bigint {
  // If the clock is behind the snapshot, the elapsed time is unknown.
  const since = nowMs > takenAtMs ? BigInt(nowMs - takenAtMs) : BUMP;
  return maxRevision(revision + since, BigInt(nowMs), BigInt(takenAtMs) + since);
}

export function maxRevision(first: bigint, ...others: readonly bigint[]): bigint {
  return others.reduce((a, b) => (a > b ? a : b), first);
}

/** Reports whether these durable keys include anything other than the format stamp. */
export function containsDeployment(keys: readonly { readonly key: string }[]): boolean {
  return keys.some(({ key }) => key !== FORMAT_KEY);
}

/** Returns the lease TTL for a restored record. The minimum TTL is two seconds. */
export function leaseSeconds(ttlMs: number): number {
  return Math.max(2, Math.ceil(ttlMs / 1_000));
}
