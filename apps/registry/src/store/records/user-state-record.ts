/**
 * Who holds a user name, and which credentials of that name are valid.
 *
 * Certificates, tokens and older records identify a user by a name and a time. This record maps that pair to an
 * immutable ID. The record never expires. A store may have changes of a user that the state record does not reflect, so
 * `resolveUserState` infers them.
 */
import { createHash } from 'node:crypto';
import { escapeUserName } from '@xylem/base';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import * as z from 'zod';
import type { UserRecord } from './user-record.ts';
import { jsonDecoder } from '../collection.ts';

export const USER_STATES_PREFIX = `${AUTHORITY_PREFIX}user-states/`;

/** The revocation reason that every release stores when it removes a user. It may be the only evidence of the removal. */
export const REMOVAL_REASON = 'the user was removed';
export const DISABLING_REASON = 'the user was disabled';

const MS_PER_SECOND = 1_000;
const instant = z.int().nonnegative();

const userState = z.object({
  name: z.string(),
  id: z.string().regex(/^[0-9a-f]{32}$/),
  /** When the user was created, or 0 if unknown. Older data under this name belongs to an earlier user. */
  createdAtMs: instant,
  /** Credentials that were issued before this time are invalid. It never decreases, not even for the name's next user. */
  revokedBeforeMs: instant,
  isRemoved: z.boolean(),
});

/** The state of the current holder of a user name, or of the last one. Timestamps are in Unix milliseconds. */
export type UserState = z.output<typeof userState>;

/** The stored records of one user name. */
export interface UserRecords {
  readonly user: UserRecord | undefined;
  readonly state: UserState | undefined;
  readonly revocation: RevocationRecord | undefined;
}

export function userStateKey(user: string): string {
  return `${USER_STATES_PREFIX}${escapeUserName(user)}`;
}

export const decodeUserState = jsonDecoder(userState);

/**
 * Brings a stored state up to date with the user record and the user's revocation. Returns undefined if the name has
 * never been used.
 */
export function resolveUserState(records: UserRecords, nowMs: number): UserState | undefined {
  const { user, state, revocation } = records;
  const revokedBeforeMs = Math.max(state?.revokedBeforeMs ?? 0, revocation?.beforeMs ?? 0);
  if (user === undefined) {
    if (state === undefined || state.isRemoved) return state;
    return { ...state, isRemoved: true, revokedBeforeMs: Math.max(revokedBeforeMs, nowMs) };
  }
  const createdAtMs = findCreationTime(user, records);
  const isSuccessor = state !== undefined && (state.isRemoved || state.createdAtMs !== createdAtMs);
  return {
    name: user.name,
    id: state === undefined || isSuccessor ? createUserId(user.name, createdAtMs, state) : state.id,
    createdAtMs,
    revokedBeforeMs: Math.max(
      revokedBeforeMs,
      user.disabled ? user.changedAtMs : 0,
      // Invalidate the previous user's credentials. Round down to a second, as issue times are, so that the new user
      // can log in at once.
      isSuccessor ? createdAtMs - (createdAtMs % MS_PER_SECOND) : 0,
    ),
    isRemoved: false,
  };
}

/** If the record lacks the user's creation time, falls back to when the name's previous user was removed. */
function findCreationTime(user: UserRecord, { state, revocation }: UserRecords): number {
  if (user.createdAtMs !== undefined) return user.createdAtMs;
  const removedAtMs = revocation?.reason === REMOVAL_REASON ? revocation.beforeMs : 0;
  const isRemovalUnseen = removedAtMs > (state?.revokedBeforeMs ?? 0) && removedAtMs <= user.changedAtMs;
  if (isRemovalUnseen) return removedAtMs;
  return state?.isRemoved === true ? state.revokedBeforeMs : (state?.createdAtMs ?? 0);
}

/** Whether the store knows of no earlier user of this name. */
export function isFirstHolder({ name, id, createdAtMs }: UserState): boolean {
  return id === createUserId(name, createdAtMs, undefined);
}

/** Creates the state for a removed user who has no state record. */
export function createRemovedState(name: string, nowMs: number): UserState {
  return {
    name,
    id: createUserId(name, nowMs, undefined),
    createdAtMs: nowMs,
    revokedBeforeMs: nowMs,
    isRemoved: true,
  };
}

/**
 * Derives the ID deterministically, so that replicas agree on it before it is stored, and restoring an earlier backup
 * yields the same ID.
 */
function createUserId(name: string, createdAtMs: number, previous: UserState | undefined): string {
  const seed = JSON.stringify([name, createdAtMs, previous?.id ?? '']);
  return createHash('sha256').update(seed).digest('hex').slice(0, 32);
}
