/**
 * Every registry keeps all users in memory, so their number and their groups are limited together. Only additions are
 * refused: a store that is beyond the limit still opens, and its users still sign in and can lose access.
 */
import { RegistryRequestError } from '@xylem/operations/errors';
import { readPolicy } from '@xylem/policy';
import { listRestrictingGroups } from '../../access/policy/named-groups.ts';
import { scaleToHeap } from '../../store/v8-heap.ts';

/** A stored user, or one that files declare. */
interface MeasuredUser {
  readonly groups: readonly string[];
  readonly sshKeys: readonly string[];
  readonly disabled?: boolean | undefined;
  readonly external?: { readonly groups: readonly string[] } | undefined;
}

const MAX_USERS_BYTES = 80 * 1_024 * 1_024;
/** These estimates cover all copies: the stored text, the decoded record, the access history and the policy's view. */
const BYTES_PER = { user: 4_096, entry: 40, character: 4 } as const;

const measured = new WeakMap<MeasuredUser, number>();

/** Estimates the registry's memory that users take. */
export function measureUsers(users: readonly (MeasuredUser | undefined)[]): number {
  return users.reduce((sum, user) => sum + (user ? measured.getOrInsertComputed(user, measureUser) : 0), 0);
}

function measureUser({ groups, sshKeys, external }: MeasuredUser): number {
  const entries = [...groups, ...sshKeys, ...(external?.groups ?? [])];
  return entries.reduce<number>(
    (sum, { length }) => sum + BYTES_PER.entry + BYTES_PER.character * length,
    BYTES_PER.user,
  );
}

/**
 * Estimates what changes add to the users' memory. Only a new user or a longer list of groups adds anything. A group
 * that restricts its members under the policy does not count, because assigning it removes access.
 */
export function measureAdditions(
  changes: readonly (readonly [before: MeasuredUser | undefined, after: MeasuredUser | undefined])[],
  policyText = '',
): number {
  let restricting: ReadonlySet<string> | undefined;
  const hasMoreGroups = ({ groups: held }: MeasuredUser, { groups, disabled }: MeasuredUser): boolean => {
    if (disabled === true || groups.length <= held.length) return false;
    const exempt = (restricting ??= readRestrictingGroups(policyText));
    return groups.filter((group) => !exempt.has(group) || held.includes(group)).length > held.length;
  };
  return changes.reduce((sum, [before, after]) => {
    const added = measureUsers([after]) - measureUsers([before]);
    return sum + (before && after && !hasMoreGroups(before, after) ? Math.min(0, added) : added);
  }, 0);
}

function readRestrictingGroups(policyText: string): ReadonlySet<string> {
  const read = readPolicy(policyText);
  return new Set(read.ok ? listRestrictingGroups(read.policy) : []);
}

/** Returns the refusal of a change that adds to the users' memory, if the result would be beyond the limit. */
export function findUserExcess(
  heldBytes: number,
  addedBytes: number,
  limit = scaleToHeap(MAX_USERS_BYTES),
): RegistryRequestError | undefined {
  if (addedBytes <= 0 || heldBytes + addedBytes <= limit) return undefined;
  const [needed, allowed] = [heldBytes + addedBytes, limit].map((bytes) => Math.ceil(bytes / 2 ** 20));
  return new RegistryRequestError(
    'invalid',
    `the users and their groups would take ${needed} MiB of the registry's memory, and may take ${allowed} MiB`,
    'remove unused users or groups, or give every registry more memory',
  );
}
