import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccessChanges, ChangedLines } from '../administration/policy/review.tsx';
import { call } from '../calls.ts';
import { policyOutline } from '../people/state.ts';
import { RequestFailedError } from '../session.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';

type Edit = Partial<Pick<admin.EditPolicyRequest, 'grant' | 'revoke' | 'role'>>;

const CONFLICT = 409;

/** Shows who gains and loses by an edit of the policy, and stores the edit if the user agrees. Resolves with whether it did. */
export async function reviewAndApply(edit: Edit, question: Pick<Confirmation, 'title' | 'verb'>): Promise<boolean> {
  const request = { grant: undefined, revoke: undefined, role: undefined, ...edit };
  const checked = await call(AdminService.editPolicy, { ...request, checkOnly: true });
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
  try {
    await call(AdminService.editPolicy, { ...request, checkOnly: false, expectedVersion: baseVersion });
    return true;
  } catch (error) {
    if (!(error instanceof RequestFailedError && error.status === CONFLICT)) throw error;
    throw new Error(
      'Someone else has just changed the policy, so nothing was saved. Try again to review the new effect.',
      { cause: error },
    );
  } finally {
    await policyOutline.refresh();
  }
}
