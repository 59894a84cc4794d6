/**
 * Who has disabled a user, which a disabled user's `changedBy` records. SCIM and the files of `xylem apply` may each
 * enable only a user whom nobody else has disabled as well.
 */
import { SCIM_LASTING_BLOCK, isDisabledByScim } from '../scim/records.ts';
import type { UserRecord } from './user-record.ts';

/** The `changedBy` of a user whom only the files have disabled. */
export const FILES_BLOCK = 'xylem apply';

/** The part of an update that decides whose block it leaves. */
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
 * Whether files that do not disable a user leave them disabled. An omitted `disabled` lifts only the files' own block.
 * `disabled: false` also lifts an administrator's, but not SCIM's, or every run would readmit a person who has left.
 */
export function outlastsFiles(record: UserRecord | undefined, written: boolean | undefined): boolean {
  if (record?.disabled !== true) return false;
  return written === false ? isDisabledByScim(record) : record.changedBy !== FILES_BLOCK;
}
