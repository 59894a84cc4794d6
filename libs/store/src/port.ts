import type { Instant } from '@xylem/base';
import type { LeaseId, StoreNews, StoreOperation, StoreOutcome } from './types.ts';

/** Keys in [start, end). */
export interface KeyRange {
  readonly start: string;
  readonly end: string;
}

export interface StoreClientOptions {
  /** What is watched. */
  readonly watched: KeyRange;
  /** Monotonic. */
  readonly now: () => Instant;
  /** Never called from within a call of the client. */
  readonly onNews: (news: StoreNews) => void;
}

/** Where registries keep their records. Access to it is access to the certificate authority. */
export interface RecordStore {
  /** For people: URLs of etcd, or the file. */
  readonly name: string;
  connect(options: StoreClientOptions): StoreClient;
  maintain(): StoreMaintenance;
  /** Embedded store only: writes a consistent copy of its file to a new path, and syncs it. */
  copyFile?(path: string): void;
  /** Ends the store where it is part of this process. Idempotent. */
  close(): void;
}

/** Transactions, lists, leases and one watch of one user of the store. */
export interface StoreClient {
  /** Never rejects; answers within the time and a little. */
  run(operation: StoreOperation, timeoutMs: number): Promise<StoreOutcome>;
  keepAlive(lease: LeaseId): void;
  /** Replaces the watch that is open, if any. */
  openWatch(watch: number, fromRevision: bigint): void;
  /** No news of this watch any more. */
  closeWatch(watch: number): void;
  /** No news of any kind any more. Idempotent. */
  close(): void;
}

/** Whether a store accepts writes. `detail` and `remedy` are one line each. */
export type StoreCondition =
  | { readonly kind: 'writable' | 'unreachable' }
  | {
      readonly kind: 'unwritable';
      readonly cause: 'quota' | 'disk' | 'corrupt' | 'refused' | 'replaced';
      readonly detail: string;
      readonly remedy: string;
    };

/** Health checks and housekeeping. Every call has a deadline; all but `check` reject with a one-line Error. */
export interface StoreMaintenance {
  /** Changes no record and no revision. */
  check(): Promise<StoreCondition>;
  /** Discards old history if that is due, and resolves with the revision it compacted to. Call it every few seconds. */
  compact(): Promise<bigint | undefined>;
  /** Size on disk. */
  sizeBytes(): Promise<number>;
  /** 0 for a lease that has expired. */
  leaseRemainingMs(lease: LeaseId): Promise<number>;
  close(): void;
}
