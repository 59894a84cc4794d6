import type { Instant } from '@xylem/base';

/** An etcd lease ID. 0n means no lease. */
export type LeaseId = bigint;

/** Notifications that a store client delivers asynchronously, from lease keepalives and watches. */
export type StoreNotification =
  /** The store acknowledged a keepalive. `ttlMs` is 0 if the lease does not exist. */
  | { readonly type: 'leaseKeptAlive'; readonly lease: LeaseId; readonly sentAt: Instant; readonly ttlMs: number }
  | { readonly type: 'watchOpened'; readonly watch: number }
  /** New events up to `revision`, always in whole revisions. An empty list is a progress notification. */
  | {
      readonly type: 'watchAdvanced';
      readonly watch: number;
      readonly revision: bigint;
      readonly events: readonly StoreEvent[];
    }
  /** The watch ended because revisions that it needed were compacted. */
  | { readonly type: 'watchCompacted'; readonly watch: number }
  /** The watch ended because of an error. */
  | { readonly type: 'watchLost'; readonly watch: number; readonly detail: string };

/**
 * An operation on an MVCC store (etcd's model), represented as data. Keys and values are text, and every read outside a
 * watch is linearizable. `StoreClient.run` returns exactly one outcome for each operation.
 */
export type StoreOperation =
  | TxnOperation
  /** Reads the keys in [key, end) in key order, as of `revision`, or at the latest revision if it is 0n. */
  | {
      readonly type: 'range';
      readonly key: string;
      readonly end: string;
      readonly revision: bigint;
      /** Maximum number of keys per response. The embedded store ignores it and returns all keys. */
      readonly limit: number;
    }
  | { readonly type: 'leaseGrant'; readonly ttlMs: number }
  /** Deletes the lease and all keys attached to it, in a single revision. */
  | { readonly type: 'leaseRevoke'; readonly lease: LeaseId };

export interface TxnOperation {
  readonly type: 'txn';
  readonly compares: readonly Compare[];
  readonly success: readonly TxnStep[];
  readonly failure: readonly TxnStep[];
}

/** An absent key has create and mod revision 0n and no value. */
export type Compare =
  | { readonly key: string; readonly target: 'create' | 'mod'; readonly equals: bigint }
  | { readonly key: string; readonly target: 'value'; readonly equals: string };

export type TxnStep =
  | { readonly type: 'get'; readonly key: string }
  | { readonly type: 'put'; readonly key: string; readonly value: string; readonly lease: LeaseId }
  | { readonly type: 'delete'; readonly key: string };

export interface KeyValue {
  readonly key: string;
  readonly value: string;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly lease: LeaseId;
}

export interface StoreHeader {
  readonly cluster: bigint;
  readonly revision: bigint;
  readonly term: bigint;
}

export type StoreOutcome =
  | { readonly status: 'done'; readonly header: StoreHeader; readonly result: StoreResult }
  /** The operation was definitely not executed. */
  | { readonly status: 'failed'; readonly cause: StoreFailure; readonly detail: string }
  /** The operation may have been executed, or may still be executed later. */
  | { readonly status: 'unknown'; readonly detail: string };

export type StoreFailure =
  | 'unavailable'
  | 'lease-not-found'
  /** The requested revision was compacted. */
  | 'compacted'
  /** The store rejects writes, because it is out of space or its disk is unwritable. */
  | 'no-space'
  /** The store rejected the request because of credentials, limits or invalid input. */
  | 'refused';

export type StoreResult =
  | TxnResult
  | { readonly type: 'range'; readonly kvs: readonly KeyValue[]; readonly more: boolean }
  | { readonly type: 'leaseGrant'; readonly lease: LeaseId; readonly ttlMs: number }
  | { readonly type: 'leaseRevoke' };

export interface TxnResult {
  readonly type: 'txn';
  readonly succeeded: boolean;
  /** One entry per step of the branch that ran: the key that a `get` found, otherwise undefined. */
  readonly steps: readonly (KeyValue | undefined)[];
}

/** One change seen by a watch. */
export type StoreEvent =
  | { readonly type: 'put'; readonly kv: KeyValue }
  | { readonly type: 'delete'; readonly key: string; readonly modRevision: bigint };
