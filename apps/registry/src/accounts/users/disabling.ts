/**
 * Tracks who disabled a user, in the user's `changedBy`. SCIM and `xylem apply` may each re-enable a user only if
 * nobody else has also disabled the user.
 */
import { SCIM_LASTING_BLOCK, isDisabledByScim } from '../scim/records.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

/** The `changedBy` of a user whom only `xylem apply` has disabled. */
export const FILES_BLOCK = 'xylem apply';

/** The fields of an update that determine who is recorded as having disabled the user. */
export interface DisablingUpdate {
  /** Whether the user is disabled, or undefined to leave that unchanged. */
  readonly disabled: boolean | undefined;
  /** Whether `xylem apply` makes the update. */
  readonly isFromFiles?: boolean;
}

/** Returns the `changedBy` of a user after an update. */
export function chooseChangedBy(record: UserRecord | undefined, update: DisablingUpdate, actor: string): string {
  if (update.disabled === false) return actor;
  if (record?.disabled !== true) return update.disabled === true && update.isFromFiles === true ? FILES_BLOCK : actor;
  if (isDisabledByScim(record)) return SCIM_LASTING_BLOCK;
  return record.changedBy === FILES_BLOCK && update.disabled === undefined ? FILES_BLOCK : actor;
}

/**
 * Whether a disabled user stays disabled although the files of `xylem apply` do not disable the user. Omitting
 * `disabled` re-enables only a user whom the files disabled. `disabled: false` also re-enables a user whom an
 * administrator disabled. It does not override SCIM, because every run would then readmit a person who has left.
 */
export function outlastsFiles(record: UserRecord | undefined, written: boolean | undefined): boolean {
  if (record?.disabled !== true) return false;
  return written === false ? isDisabledByScim(record) : record.changedBy !== FILES_BLOCK;
}
