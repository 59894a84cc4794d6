/** Shows who gains and loses access by a change outside the policy's text. */
import type { AccessState } from '@xylem/policy/review';
import { changeSiteLabels, decodeSiteLabels, emptySiteLabels, LabelError, parseLabels } from '@xylem/policy/labels';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { fetchUsers } from '../administration/lists.ts';
import { AccessChanges } from '../administration/policy/review.tsx';
import { call } from '../calls.ts';
import { onThisPage } from '../ui/action.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';

export type Question = Pick<Confirmation, 'title' | 'verb'>;

interface Review extends Pick<Confirmation, 'details' | 'warning'> {
  /** The version of the policy that the review is based on. */
  readonly version: bigint;
}

export const POLICY_CHANGED =
  'Someone else has just changed the policy, so nothing was saved. Try again to review the new effect.';
const CONSEQUENCES = ['The change applies immediately. Open connections that lose access may be closed.'];

/** Asks for confirmation if a label change would alter anyone's access. Resolves with true if the change may proceed. */
export async function confirmLabelChange(
  leaves: readonly string[],
  { node, set, remove }: Omit<admin.UpdateLabelsRequest, 'leaf'>,
  question: Question = { title: 'Change the labels?', verb: 'Change' },
): Promise<boolean> {
  const [all, pages] = await onThisPage(
    Promise.all([fetchUsers(), fetchAllPages((each) => call(AdminService.listLabels, each))]),
  );
  const users = new Map(
    all.map((user) => [user.name, user.disabled ? undefined : [...user.groups, ...user.externalGroups]]),
  );
  const stored = new Map(pages.flatMap(({ sites }) => sites).map((site) => [site.leaf, decodeSiteLabels(site)]));
  const siteLabels = new Map(stored);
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
  const review = await reviewAccess((policy) => [
    { policy: { ...policy, siteLabels: stored }, users },
    { policy: { ...policy, siteLabels }, users },
  ]);
  return review === undefined || confirmReview({ ...question, ...review, consequences: CONSEQUENCES }, review);
}

/** Like `askToConfirm`, but rejects if the policy has changed by the time of the answer. */
export async function confirmReview(confirmation: Confirmation, review: Review | undefined): Promise<boolean> {
  const isConfirmed = await askToConfirm(confirmation);
  if (isConfirmed && review && review.version !== (await call(AdminService.getPolicy, { version: 0n })).version)
    throw new Error(POLICY_CHANGED);
  return isConfirmed;
}

/**
 * Compares two states under the active policy. Resolves with undefined if nobody's access changes.
 *
 * @param gains Access that the change gives outside the policy's rules.
 */
export async function reviewAccess(
  toStates: (policy: AccessState['policy']) => readonly [before: AccessState, after: AccessState],
  gains: readonly { readonly subject: string; readonly access: string }[] = [],
): Promise<Review | undefined> {
  const [{ diffAccess, readPolicy }, { yaml, version }] = await onThisPage(
    Promise.all([import('../administration/policy/code-editor.ts'), call(AdminService.getPolicy, { version: 0n })]),
  );
  const read = readPolicy(yaml || 'rules: []');
  if (!read.ok)
    return { version, warning: 'The effect on access is unknown, because this release cannot read the policy.' };
  const diff = diffAccess(...toStates(read.policy), Date.now());
  const direct = gains.map((gain) => ({ ...gain, kind: 'gains', conditions: '', users: [], userCount: 0 }));
  const changes = [...diff.changes, ...direct];
  if (changes.length === 0 && !diff.incomplete) return undefined;
  const details = (
    <div class="policy-review">
      <h3>Who gains and loses access</h3>
      <AccessChanges access={{ ...diff, changes }} />
    </div>
  );
  return { version, details };
}
