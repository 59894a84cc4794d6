import { formatAccessDiffLimits, formatAffectedUsers } from '@xylem/base';
import { lineDiff } from '@xylem/base/line-diff';
import type { PolicyAccessDiff, PolicyReview } from '@xylem/policy/review';
import type { admin, resources } from '@xylem/wire/admin';
import type { Confirmation } from '../../ui/confirm.tsx';
import { localizeTimes } from '../../ui/time.ts';
import { policyChangeConfirmation } from '../confirmations.ts';

const MAX_DIFF_LINES = 2_000;
const LABELS: Readonly<Record<string, string>> = { gains: 'Gains', loses: 'Loses' };
const LINE_CLASSES: Readonly<Record<string, string>> = { '+': 'added', '-': 'removed' };

/**
 * Builds the dialog in which the user reviews the effect of a draft before applying the draft.
 *
 * @param isStale Whether someone else has replaced the policy since the edit began.
 */
export function buildPolicyReview(
  active: admin.GetPolicyResponse,
  text: string,
  review: PolicyReview,
  isStale: boolean,
): Confirmation {
  const warnings = review.warnings.map(({ message }) => message);
  if (isStale)
    warnings.unshift(
      `${describeConcurrentEdit(active)} Applying your version overwrites their changes unless you merge them first.`,
    );
  const details = (
    <div class="policy-review">
      <h3>Who gains and loses access</h3>
      {review.access && <AccessChanges access={review.access} />}
      <h3>Changes to version {String(active.version)}</h3>
      <TextDiff label="Your changes" before={active.yaml} after={text} />
    </div>
  );
  return { ...policyChangeConfirmation(active.version, warnings), details };
}

export function describeConcurrentEdit({ version, setBy }: admin.GetPolicyResponse): string {
  return `${setBy.replace(/^user\//, '')} applied version ${version} while you were editing.`;
}

type AccessDiff = Omit<PolicyAccessDiff, 'changes'> & { readonly changes: readonly resources.ResourceAccessChange[] };

export function AccessChanges({ access }: { readonly access: AccessDiff }) {
  const limits = formatAccessDiffLimits(access);
  if (access.changes.length + limits.length === 0) return <p class="dim">No access changes.</p>;
  return (
    <>
      <ul class="access-changes" aria-label="Access changes" tabIndex={0}>
        {access.changes.map((change, index) => (
          <li key={index}>
            <span class={`change-kind ${change.kind}`}>{LABELS[change.kind] ?? 'Changes'}</span>
            <span>
              <b>{change.subject}</b> <small>{formatAffectedUsers(change)}</small>
            </span>
            <span>
              {change.access} <small>{localizeTimes(change.conditions)}</small>
            </span>
          </li>
        ))}
      </ul>
      {limits.map((limit) => (
        <p key={limit} class="bad">
          {limit}
        </p>
      ))}
    </>
  );
}

interface TextDiffProps {
  readonly label: string;
  readonly before: string;
  readonly after: string;
}

export function TextDiff({ label, before, after }: TextDiffProps) {
  return <ChangedLines label={label} all={lineDiff(before, after)} />;
}

/** Shows the changed lines of a diff with two lines of context. */
export function ChangedLines({ label, all }: { readonly label: string; readonly all: readonly string[] }) {
  const isNearChange = (index: number): boolean =>
    all.slice(Math.max(0, index - 2), index + 3).some((line) => !line.startsWith(' '));
  const lines = all.flatMap((line, index) => (isNearChange(index) ? line : isNearChange(index - 1) ? ' …' : []));
  return (
    <div class="text-diff" role="region" aria-label={label} tabIndex={0}>
      {lines.slice(0, MAX_DIFF_LINES).map((line, index) => (
        <div key={index} class={LINE_CLASSES[line.charAt(0)]}>
          {`${line.charAt(0)} ${line.slice(1)}`}
        </div>
      ))}
      {lines.length > MAX_DIFF_LINES && <div>and {lines.length - MAX_DIFF_LINES} more lines</div>}
    </div>
  );
}
