import type { RuleOutline, SubjectOutline } from '@xylem/policy/review';
import { formatApproximateDuration } from '@xylem/status/format';
import { reviewAndApply } from '../access-forms/apply-edit.tsx';
import { formatSubjectOf } from '../access-forms/role-button.tsx';
import { describeWays, SharingButton } from '../access-forms/sharing-button.tsx';
import { session } from '../session.ts';
import { useAction } from '../ui/action.ts';
import type { Action } from '../ui/action.ts';
import { PagedTable } from '../ui/paged-table.tsx';
import { Problem } from '../ui/problem.tsx';
import { State } from '../ui/state.tsx';
import type { Severity } from '../ui/state.tsx';
import { formatRelativeTime } from '../ui/time.ts';
import { ROLE_NAMES } from './groups.ts';
import { GroupTags, UserLink } from './links.tsx';

const SEVERITIES: Readonly<Partial<Record<SubjectOutline['role'], Severity>>> = {
  allow: 'good',
  share: 'good',
  request: 'partly',
  deny: 'bad',
};
const TOP_LEVEL: Readonly<Partial<Record<SubjectOutline['role'], readonly [key: string, scope: string]>>> = {
  admin: ['admins', 'Users, machines and the policy'],
  auditor: ['auditors', 'Everything that administrators can read'],
  'require-mfa': ['requireMfa', 'Every login'],
  share: ['sharing', 'Ports of their own computer'],
};

interface PolicyUsesProps {
  readonly uses: readonly SubjectOutline[];
  /** Adds a column with the subject (user, group or everyone) through which each entry applies. */
  readonly showsSubject?: boolean;
}

/** Lists the policy entries that apply to a user or group. It stays mounted while they reload, to show an action's error. */
export function PolicyUses({ uses, showsSubject = false }: PolicyUsesProps) {
  const headings = ['Effect', 'Applies to', ...(showsSubject ? [{ extra: 'Through' }] : []), { unseen: 'Actions' }];
  const { run, error } = useAction();
  return (
    <>
      <Problem of={error} />
      {uses.length > 0 && (
        <PagedTable label="Policy entries" headings={headings} items={uses}>
          {(use) => <Row use={use} showsSubject={showsSubject} run={run} />}
        </PagedTable>
      )}
    </>
  );
}

interface RowProps extends Pick<Action, 'run'> {
  readonly use: SubjectOutline;
}

function Row({ use, showsSubject, run }: RowProps & { readonly showsSubject: boolean }) {
  const { subject, role, rule, sharing } = use;
  return (
    <tr>
      <th scope="row" class="wrap">
        <State mood={SEVERITIES[role] ?? 'none'}>{ROLE_NAMES[role]}</State>
        <small>{rule === undefined ? TOP_LEVEL[role]?.[0] : `Rule ${rule.name}`}</small>
      </th>
      <td class="wrap">
        {rule === undefined ? TOP_LEVEL[role]?.[1] : <RuleScope rule={rule} />}
        {sharing && (
          <small>
            {describeWays(sharing.ways)}, under {sharing.domain}
          </small>
        )}
      </td>
      {showsSubject && (
        <td class="dim extra">
          {subject.kind === 'group' && <GroupTags groups={[subject.group]} />}
          {subject.kind === 'user' && <UserLink name={subject.user} />}
          {subject.kind === 'everyone' && 'Everyone'}
        </td>
      )}
      <td class="row-actions">
        {rule !== undefined && <RuleAction use={use} rule={rule} run={run} />}
        {sharing && <SharingButton subject={formatSubjectOf(use)} entry={sharing} />}
      </td>
    </tr>
  );
}

function RuleAction({ use, rule, run }: RowProps & { readonly rule: RuleOutline }) {
  if (session.value?.isAdmin !== true) return null;
  if (rule.text !== undefined || use.role === 'approve')
    return (
      <a class="button" href="/administration/policy" aria-label={`Edit as text: ${rule.name}`}>
        Edit as text
      </a>
    );
  const subject = formatSubjectOf(use);
  const question = {
    title: `Remove ${subject.replace(/^user:/, '').replace(/^group:/, 'the group ')} from rule ${rule.name}?`,
    verb: 'Remove',
  };
  return (
    <button
      type="button"
      aria-haspopup="dialog"
      aria-label={`Remove from rule ${rule.name}`}
      onClick={() => run(() => reviewAndApply({ revoke: { subject, rule: rule.name } }, question))}
    >
      Remove
    </button>
  );
}

function RuleScope({
  rule: { sites, targets, labels, logins, databaseRoles, untilMs, mfaMs, requestTerms, text },
}: {
  readonly rule: RuleOutline;
}) {
  const notes = [
    logins.length > 0 && `As ${logins.join(', ')}`,
    databaseRoles.length > 0 && `Database roles: ${databaseRoles.join(', ')}`,
    requestTerms !== '' && `On request ${requestTerms}`,
    mfaMs !== undefined && `Second factor from the last ${formatApproximateDuration(mfaMs)}`,
    untilMs !== undefined && `${untilMs > Date.now() ? 'Expires' : 'Expired'} ${formatRelativeTime(untilMs)}`,
  ];
  return (
    <>
      {targets.join() === '*' ? (
        `Every ${databaseRoles.length > 0 ? 'database' : 'node'}`
      ) : (
        <code>{targets.join(', ')}</code>
      )}{' '}
      at {sites.join() === '*' ? 'every site' : <code>{sites.join(', ')}</code>}
      {labels !== '' && (
        <>
          {' '}
          with <span class="label-tag">{labels}</span>
        </>
      )}
      <small>{notes.filter(Boolean).join(' · ')}</small>
      {text && <pre class="rule-text">{text}</pre>}
    </>
  );
}
