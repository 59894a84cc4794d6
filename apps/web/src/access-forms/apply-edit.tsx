import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccessChanges, ChangedLines } from '../administration/policy/review.tsx';
import { findUser } from '../administration/user-review.tsx';
import { call } from '../calls.ts';
import { RequestFailedError } from '../session.ts';
import { onThisPage } from '../ui/action.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { POLICY_CHANGED } from './preview.tsx';
import type { Question } from './preview.tsx';

type Edit = Partial<
  Pick<admin.EditPolicyRequest, 'grant' | 'grantOnRequest' | 'revoke' | 'role' | 'sharing' | 'app' | 'expectedVersion'>
>;

const CONFLICT = 409;

/** Shows who gains and loses by an edit of the policy, and stores the edit if the user agrees. Resolves with whether it did. */
export async function reviewAndApply(edit: Edit, question: Question): Promise<boolean> {
  const request = { grant: undefined, revoke: undefined, role: undefined, ...edit };
  const checked = await onThisPage(call(AdminService.editPolicy, { ...request, checkOnly: true }));
  const {
    baseVersion,
    managedBy,
    lines,
    access: changes,
    accessOmitted: omitted,
    accessIncomplete: incomplete,
  } = checked;
  if (lines.length === 0)
    throw new Error(['The policy already says so. Nothing was changed.', ...checked.warnings].join('\n'));
  const details = (
    <div class="policy-review">
      <h3>Who gains and loses access</h3>
      <AccessChanges access={{ changes, omitted, incomplete }} />
      <h3>{managedBy === '' ? 'Changes to the policy' : 'Lines to commit'}</h3>
      <ChangedLines label="Changes to the policy" all={lines} />
    </div>
  );
  const warning = checked.warnings.join('\n') || undefined;
  if (managedBy !== '') {
    const advice = `Files manage the policy (owner: ${managedBy}). Make this change in those files, and run xylem apply.`;
    return askToConfirm({
      title: 'Change the policy in its files',
      verb: 'Done',
      warning,
      details,
      consequences: [advice],
    });
  }
  if (!(await askToConfirm({ ...question, warning, details, consequences: ['The change applies immediately.'] })))
    return false;
  // A rule for a removed user would apply to the next user of that name.
  const gain =
    edit.grant ?? edit.grantOnRequest?.grant ?? edit.role ?? (edit.sharing?.remove ? undefined : edit.sharing);
  const [, user] = /^user:(.+)/s.exec(gain?.subject ?? '') ?? [];
  if (user !== undefined && (await findUser(user)) === undefined)
    throw new Error(`Someone else has removed ${user}, so nothing was changed.`);
  try {
    const saved = await call(AdminService.editPolicy, { ...request, checkOnly: false, expectedVersion: baseVersion });
    if (saved.managedBy !== '') throw new Error('Files now manage the policy, so nothing was saved.');
    return true;
  } catch (error) {
    if (!(error instanceof RequestFailedError && error.status === CONFLICT)) throw error;
    throw new Error(POLICY_CHANGED, { cause: error });
  }
}
