/** The reviews that precede a change to a user. Each is based on the user as the registry has them now. */
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { confirmReview, reviewAccess } from '../access-forms/preview.tsx';
import type { Question } from '../access-forms/preview.tsx';
import { call } from '../calls.ts';
import { session } from '../session.ts';
import { onThisPage } from '../ui/action.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';
import { assertUnmanaged } from '../ui/managed.tsx';
import { listUserConsequences } from './confirmations.ts';
import { hasKey, subtract } from './user-form.ts';

/** What the administrator chooses in the confirmation dialog of a reset. */
export type ResetChoice = Pick<admin.ResetUserRequest, 'keepPublications'>;

export async function findUser(name: string): Promise<admin.User | undefined> {
  return (await onThisPage(call(AdminService.listUsers, { name, pageSize: 0, pageToken: '' }))).users[0];
}

/** Reads a user again. Rejects if the user is gone, even if another user has the name by now. */
export async function readAgain(shown: admin.User): Promise<admin.User> {
  const current = await findUser(shown.name);
  if (current !== undefined && current.details?.id === shown.details?.id) return current;
  const successor = current === undefined ? '' : ' and added another user of that name';
  throw new Error(`Someone else has removed ${shown.name}${successor}, so nothing was changed.`);
}

/**
 * Resolves with true if the administrator agrees, or if the change affects no access.
 *
 * @param user Undefined for a new user.
 */
export async function confirmUserUpdate(
  user: admin.User | undefined,
  update: admin.UpdateUserRequest,
  question: Question,
  notes: readonly string[] = [],
): Promise<boolean> {
  const { name, addLogins, addSshKeys, disabled = user?.disabled ?? false } = update;
  const changesLists = Object.values(update).some((field) => Array.isArray(field) && field.length > 0);
  if (user !== undefined && (changesLists || update.firstLogin !== undefined)) await assertUnmanaged('User', name);
  const groups = [...subtract(user?.groups ?? [], update.removeGroups), ...update.addGroups];
  const toUsers = (own: readonly string[], isDisabled: boolean) =>
    new Map([[name, isDisabled ? undefined : [...own, ...(user?.externalGroups ?? [])]]]);
  const gains = addLogins.map((login) => `the SSH login ${login} wherever a rule allows {user}`);
  if (user !== undefined && addSshKeys.some((line) => !hasKey(user.sshKeys, line)))
    gains.push('logging in with a new SSH key');
  const deactivate = update.disabled === true;
  const [review, checked] = await onThisPage(
    Promise.all([
      reviewAccess(
        (policy) => [
          { policy, users: user === undefined ? new Map() : toUsers(user.groups, user.disabled) },
          { policy, users: toUsers(groups, disabled) },
        ],
        gains.map((access) => ({ subject: `user:${name}`, access })),
      ),
      user === undefined
        ? { warnings: [], publications: [] }
        : call(AdminService.checkUserChange, { name, deactivate, groups }),
    ]),
  );
  const consequences = [...notes, ...(user === undefined ? [] : listUserConsequences(user, update))];
  if (review === undefined && consequences.length + checked.warnings.length === 0) return true;
  const own = name === session.value?.user ? 'This is your own account. You may lose access to this page.' : '';
  const details = (
    <>
      {review?.details}
      {deactivate && <Publications all={checked.publications} />}
    </>
  );
  const warning = joinLines(...checked.warnings, review?.warning, own);
  return confirmReview({ ...question, warning, details, consequences }, review);
}

/** Confirms a removal, or with `reset` a reset. Rejects if the user is gone by the time of the answer. */
export async function confirmWithdrawal(
  user: admin.User,
  confirmation: Confirmation,
  reset?: ResetChoice,
): Promise<boolean> {
  const { name, groups } = await readAgain(user);
  const checked = await onThisPage(
    call(AdminService.checkUserChange, { name, deactivate: reset === undefined, groups }),
  );
  const details = <Publications all={checked.publications} reset={reset} />;
  const warning = joinLines(...checked.warnings, confirmation.warning);
  const isConfirmed = await askToConfirm({ ...confirmation, details, warning });
  if (isConfirmed) await readAgain(user);
  return isConfirmed;
}

function Publications({ all, reset }: { readonly all: readonly string[]; readonly reset?: ResetChoice | undefined }) {
  if (all.length === 0) return null;
  return (
    <>
      <p>These publications are removed: {all.join('; ')}.</p>
      {reset !== undefined && (
        <label class="tick">
          <input type="checkbox" onChange={({ currentTarget }) => (reset.keepPublications = currentTarget.checked)} />
          Keep them instead, because no credential was stolen
        </label>
      )}
    </>
  );
}

function joinLines(...lines: readonly (string | undefined)[]): string | undefined {
  return lines.filter(Boolean).join('\n') || undefined;
}
