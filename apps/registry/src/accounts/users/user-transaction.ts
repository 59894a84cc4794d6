/** Reads and writes the records of one user name together, so that they always agree. */
import { isDeepStrictEqual } from 'node:util';
import {
  compareUnchanged,
  decodeIdentity,
  decodeRevocation,
  identityKey,
  putRevocation,
  revocationKey,
  userKey,
} from '@xylem/pki';
import type { TransactionPlan, TransactionStep } from '@xylem/pki';
import { decodeFactors, factorKey, pendingPasskeyKey } from '../mfa/factor-record.ts';
import type { FactorRecord } from '../mfa/factor-record.ts';
import { decodeKeyedHosts, keyedHostsKey, planKeyedHosts } from './keyed-hosts.ts';
import { sshKeyLoginKey } from './last-login.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUser, encodeUser } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { decodeUserState, resolveUserState, userStateKey } from '../../store/records/user-state-record.ts';
import type { UserRecords, UserState } from '../../store/records/user-state-record.ts';

/**
 * A user record and the resolved state. For a removed user, only `state` is set. For a name that has never been used,
 * neither field is set.
 */
export interface UserView {
  readonly record: UserRecord | undefined;
  readonly state: UserState | undefined;
}

/** A request to end all of a user's logins. */
export interface UserRevocation {
  readonly reason: string;
  /** True if the user's logins are not suspected of compromise. Otherwise the user's publications are removed. */
  readonly keepsPublications?: boolean;
}

/** A linearizable read of a user, from which one write can be planned. */
export interface UserTransaction extends UserView {
  /**
   * Returns the writes that store `record`, or that remove the user if `record` is undefined. Unchanged records are not
   * written.
   */
  plan(record: UserRecord | undefined, revocation?: UserRevocation): TransactionPlan;
}

/**
 * Resolves a user's state. Publications that predate the user's revocation are omitted, even if the record still has
 * them. A sign-on that was stored without its time counts from now.
 */
export function viewUser(records: UserRecords, nowMs: number): UserView {
  const user = records.user && withSignOnTime(records.user, nowMs);
  const state = resolveUserState(records, nowMs);
  const published = user?.published.filter(({ sinceMs }) => sinceMs >= (state?.revokedBeforeMs ?? 0)) ?? [];
  const isUnchanged = user === undefined || published.length === user.published.length;
  return { record: isUnchanged ? user : { ...user, published }, state };
}

function withSignOnTime(user: UserRecord, confirmedAtMs: number): UserRecord {
  const { external } = user;
  if (external === undefined || external.confirmedAtMs !== undefined) return user;
  return { ...user, external: { ...external, confirmedAtMs } };
}

/** Rejects with a StoreDownError or a RecordError. */
export async function beginUserTransaction(
  store: RegistryStore,
  name: string,
  now: () => number,
): Promise<UserTransaction> {
  const identity = `user/${name}`;
  const reads = await Promise.all([
    store.read(userKey(name), decodeUser),
    store.read(userStateKey(name), decodeUserState),
    store.read(revocationKey(identity), decodeRevocation),
  ]);
  const stored = { user: reads[0].record, state: reads[1].record, revocation: reads[2].record };
  // This record needs no comparison of its own, because it changes only together with the user's record.
  const keyed = await store.read(keyedHostsKey(name), decodeKeyedHosts);
  const before = viewUser(stored, now());
  const plan: UserTransaction['plan'] = (record, request) => {
    const nowMs = now();
    // Make the revocation cover the newest certificate, even if the replica that issued it has a fast clock.
    const issuedAtMs = decodeIdentity(store.mirror.get(identityKey(identity)) ?? '')?.issuedAtMs ?? 0;
    const beforeMs = Math.max(nowMs, issuedAtMs + 1, before.state?.revokedBeforeMs ?? 0);
    const revocation = request && { identity, beforeMs, reason: request.reason };
    const user = record && request ? applyToPublications(record, request, beforeMs) : record;
    const records = { user, state: before.state, revocation: revocation ?? stored.revocation };
    const after = viewUser(records, nowMs);
    const leftovers = listLeftovers(name, stored, after, decodeFactors(store.mirror.get(factorKey(name)) ?? ''));
    const steps = [
      ...planRecords(name, stored, after),
      ...planKeyedHosts(keyed.key, keyed.record ?? [], stored.user, after.record),
      ...leftovers.map((key) => ({ type: 'delete', key }) as const),
      ...(revocation ? [putRevocation(revocation, nowMs)] : []),
    ];
    return { compares: reads.map(compareUnchanged), steps };
  };
  return { ...before, plan };
}

function applyToPublications(record: UserRecord, { keepsPublications }: UserRevocation, beforeMs: number): UserRecord {
  return keepsPublications === true ? keepPublications(record, beforeMs) : { ...record, published: [] };
}

/**
 * Moves the start of a user's publications to the second after a revocation, so that no release treats them as revoked.
 */
export function keepPublications(record: UserRecord, revokedBeforeMs: number): UserRecord {
  const sinceMs = Math.ceil(revokedBeforeMs / 1_000) * 1_000;
  return { ...record, published: record.published.map((one) => ({ ...one, sinceMs })) };
}

function planRecords(name: string, stored: UserRecords, { record, state }: UserView): readonly TransactionStep[] {
  const steps: TransactionStep[] = [];
  const put = (key: string, value: string): void => void steps.push({ type: 'put', key, value, lease: 0n });
  if (record !== stored.user) {
    if (record === undefined) steps.push({ type: 'delete', key: userKey(name) });
    else put(userKey(name), encodeUser(record));
  }
  if (!isDeepStrictEqual(state, stored.state)) put(userStateKey(name), JSON.stringify(state));
  return steps;
}

/**
 * Returns the store keys to delete, because their records must not survive a revocation or pass to a later user of the
 * same name.
 */
function listLeftovers(
  name: string,
  stored: UserRecords,
  { record, state }: UserView,
  factors: FactorRecord | undefined,
): readonly string[] {
  if (state === undefined) return [];
  const all = [pendingPasskeyKey(name), sshKeyLoginKey(name), factorKey(name)];
  if (record === undefined) return stored.state?.isRemoved === true && stored.user === undefined ? [] : all;
  if (stored.user === undefined) return all;
  if (stored.state === undefined || stored.state.id === state.id)
    return state.revokedBeforeMs > (stored.state?.revokedBeforeMs ?? 0) ? [pendingPasskeyKey(name)] : [];
  // The user was recreated without an update of the state record, so the second factors may be the previous user's.
  const { totp } = factors ?? {};
  const areFactorsOwn = totp === undefined ? record.createdAtMs !== undefined : totp.addedAtMs > state.createdAtMs;
  return areFactorsOwn ? [pendingPasskeyKey(name)] : all;
}
