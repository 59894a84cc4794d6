import type { Compare, KeyValue, StoreEvent, StoreOperation, StoreOutcome, StoreResult } from '../types.ts';
import type { StoreRequests } from './requests.ts';

/**
 * Registries, root proxies and agents order by revisions, and an etcd counts its own from 1. One that took over from another store has a
 * base: a revision above all that were given before. Outside this folder the sum of both is the revision.
 */
export const BASE_KEY = '/xylem/revisions-after';
/** In place of the base while records are being copied. */
export const COPYING = 'copying';
/** In place of the base while a backup is being restored; the future base follows it. */
export const RESTORING = 'restoring:';

/** 0n for an etcd that took over nothing; else why it cannot be told. */
export async function readBase(requests: StoreRequests, timeoutMs: number): Promise<bigint | StoreOutcome> {
  const get = { type: 'txn', compares: [], success: [{ type: 'get', key: BASE_KEY }], failure: [] } as const;
  const outcome = await requests.run(get, timeoutMs);
  if (outcome.status !== 'done' || outcome.result.type !== 'txn') return outcome;
  const value = outcome.result.steps[0]?.value;
  if (value?.startsWith(RESTORING) === true) {
    const detail = 'a restore is running or was interrupted; wait for it, or run xylem restore again';
    return { status: 'failed', cause: 'unavailable', detail };
  }
  if (value !== COPYING) return BigInt(value ?? 0);
  const detail = 'the records of an embedded store are being copied; start the registry that has its file';
  return { status: 'failed', cause: 'unavailable', detail };
}

/** An operation as etcd counts. */
export function toEtcd(operation: StoreOperation, base: bigint): StoreOperation {
  switch (operation.type) {
    case 'txn':
      return { ...operation, compares: operation.compares.map((compare) => compareToEtcd(compare, base)) };
    case 'range':
      return { ...operation, revision: revisionToEtcd(operation.revision, base) };
    case 'leaseGrant':
    case 'leaseRevoke':
      return operation;
  }
}

/** No write has revision 1: it stands for all of the store before. */
export function revisionToEtcd(revision: bigint, base: bigint): bigint {
  if (revision === 0n) return 0n;
  return revision > base ? revision - base : 1n;
}

export function outcomeFromEtcd(outcome: StoreOutcome, base: bigint): StoreOutcome {
  if (outcome.status !== 'done') return outcome;
  const { header, result } = outcome;
  return {
    ...outcome,
    header: { ...header, revision: header.revision + base },
    result: resultFromEtcd(result, base),
  };
}

export function eventFromEtcd(event: StoreEvent, base: bigint): StoreEvent {
  if (event.type === 'delete') return { ...event, modRevision: event.modRevision + base };
  return { ...event, kv: keyFromEtcd(event.kv, base) };
}

function compareToEtcd(compare: Compare, base: bigint): Compare {
  return compare.target === 'value' ? compare : { ...compare, equals: revisionToEtcd(compare.equals, base) };
}

function resultFromEtcd(result: StoreResult, base: bigint): StoreResult {
  if (result.type === 'range') return { ...result, kvs: result.kvs.map((kv) => keyFromEtcd(kv, base)) };
  if (result.type === 'txn') return { ...result, steps: result.steps.map((kv) => kv && keyFromEtcd(kv, base)) };
  return result;
}

function keyFromEtcd(kv: KeyValue, base: bigint): KeyValue {
  return { ...kv, createRevision: kv.createRevision + base, modRevision: kv.modRevision + base };
}
