/** The review of access that is given outside the policy's text: by a link, a public app or an approved request. */
import type { resources } from '@xylem/wire/admin';
import { AccessChanges } from '../administration/policy/review.tsx';
import { askToConfirm } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';
import '../administration/policy/policy.css';

type Change = Omit<resources.ResourceAccessChange, 'users' | 'userCount'>;

export function ChangeReview({ change }: { readonly change: Change }) {
  return (
    <div class="policy-review">
      <h3>Who gains and loses access</h3>
      <AccessChanges access={{ changes: [{ ...change, users: [], userCount: 0 }], omitted: 0, incomplete: false }} />
    </div>
  );
}

export function confirmChange(change: Change, question: Pick<Confirmation, 'title' | 'verb'>): Promise<boolean> {
  const details = <ChangeReview change={change} />;
  return askToConfirm({ ...question, details, consequences: ['The change applies immediately.'] });
}
