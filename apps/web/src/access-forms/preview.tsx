/** Shows who gains and loses access by a change outside the policy's text. */
import type { AccessState } from '@xylem/policy/review';
import { changeSiteLabels, decodeSiteLabels, emptySiteLabels, LabelError, parseLabels } from '@xylem/policy/labels';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AccessChanges } from '../administration/policy/review.tsx';
import { call } from '../calls.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';

type Question = Pick<Confirmation, 'title' | 'verb'>;

const CONSEQUENCES = ['The change applies immediately. Open connections that lose access may be closed.'];

/** Asks for confirmation if a label change would alter anyone's access. Resolves with true if the change may proceed. */
export function confirmLabelChange(
  leaves: readonly string[],
  { node, set, remove }: Omit<admin.UpdateLabelsRequest, 'leaf'>,
  question: Question = { title: 'Change the labels?', verb: 'Change' },
): Promise<boolean> {
  return confirmAccessChange(question, ({ policy, users }) => {
    const siteLabels = new Map(policy.siteLabels);
    for (const leaf of leaves) {
      try {
        siteLabels.set(
          leaf,
          changeSiteLabels(siteLabels.get(leaf) ?? emptySiteLabels(leaf), { node, set: parseLabels(set), remove }),
        );
      } catch (error) {
        // Skip a site whose labels would be invalid. The registry rejects that change too, and the caller shows the
        // error.
        if (!(error instanceof LabelError)) throw error;
      }
    }
    return { policy: { ...policy, siteLabels }, users };
  });
}

/** Like `confirmLabelChange`, for a user who joins a group. */
export function confirmMembership(user: string, group: string): Promise<boolean> {
  return confirmAccessChange({ title: `Add ${user} to ${group}?`, verb: 'Add' }, ({ policy, users }) => {
    const groups = users.get(user);
    return { policy, users: groups === undefined ? users : new Map(users).set(user, [...groups, group]) };
  });
}

async function confirmAccessChange(question: Question, change: (before: AccessState) => AccessState): Promise<boolean> {
  const confirmation = { ...question, consequences: CONSEQUENCES };
  const [{ diffAccess, readPolicy }, { yaml }, userPages, labelPages] = await Promise.all([
    import('../administration/policy/code-editor.ts'),
    call(AdminService.getPolicy, { version: 0n }),
    fetchAllPages((page) => call(AdminService.listUsers, { ...page, name: '' })),
    fetchAllPages((page) => call(AdminService.listLabels, page)),
  ]);
  const read = readPolicy(yaml);
  if (!read.ok)
    return askToConfirm({
      ...confirmation,
      warning: 'The effect on access is unknown, because this release cannot read the policy.',
    });
  const siteLabels = new Map(
    labelPages.flatMap(({ sites }) => sites).map((site) => [site.leaf, decodeSiteLabels(site)]),
  );
  const users = new Map(
    userPages
      .flatMap((page) => page.users)
      .map((user) => [user.name, user.disabled ? undefined : [...user.groups, ...user.externalGroups]]),
  );
  const before = { policy: { ...read.policy, siteLabels }, users };
  const access = diffAccess(before, change(before), Date.now());
  if (access.changes.length === 0 && !access.incomplete) return true;
  const details = (
    <div class="policy-review">
      <h3>Who gains and loses access</h3>
      <AccessChanges access={access} />
    </div>
  );
  return askToConfirm({ ...confirmation, details });
}
