import { listFirst, SUPPORT_WINDOW } from '@xylem/base';
import { isAdmin, requiresMfaToLogIn } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import {
  countRowEntries,
  joinPeriods,
  listAccess,
  listUncertainRules,
  mergeReportRows,
  overlaps,
  intersectPeriods,
  selectsHost,
} from '@xylem/policy/report';
import type { Period, ReportFilter, ReportRow, ReportUser } from '@xylem/policy/report';
import { UnconfirmedGroups, isMfaRequiredFor, withUnconfirmedGroups } from '../policy/unconfirmed-groups.ts';
import { getUserGroups } from '../../store/records/user-record.ts';
import type { FactChange } from './history-records.ts';
import { listOpenIdApps, listPastApprovals, listPublications } from './past-grants.ts';
import type { RecordedUser } from './past-grants.ts';
import { listShares } from './past-shares.ts';
import { buildTimeline, parsePolicyVersion } from './timeline.ts';
import type { Timeline, UserVersion } from './timeline.ts';

export interface ReportQuestion extends ReportFilter {
  readonly user: string | undefined;
  readonly period: Period;
  /** Whether an external CA issues user certificates. Such users need no user record. */
  readonly hasExternalCa: boolean;
  /**
   * The nodes that their owners have closed or locked. Empty for a report of the past, because the history does not
   * record these restrictions.
   */
  readonly restricted: readonly { readonly leaf: string; readonly name: string; readonly restriction: string }[];
  /** The nodes whose agents are below the support window. Likewise empty for a report of the past. */
  readonly unsupported: readonly { readonly leaf: string; readonly name: string }[];
}

export interface ReportNotice {
  readonly code:
    | 'before-history'
    | 'history-gap'
    | 'history-unreadable'
    | 'no-such-user'
    | 'no-such-target'
    | 'external-ca'
    | 'unknown-addresses'
    | 'closed-nodes'
    | 'locked-nodes'
    | 'unsupported-nodes';
  readonly message: string;
}

export interface ComputedReport {
  readonly rows: readonly ReportRow[];
  readonly administrators: readonly Pick<ReportUser, 'name' | 'kind' | 'period'>[];
  readonly policyVersions: readonly number[];
  readonly notices: readonly ReportNotice[];
}

/** What one version of a user takes besides its groups, in entries of a list. */
const ENTRIES_PER_USER = 30;
const MAX_NAMED_RULES = 10;
const MAX_NAMED_NODES = 50;
const RESTRICTIONS = [
  ['closed', 'are closed by their owners, and admit nobody until they are opened'],
  [
    'locked',
    'are locked by their owners, and admit the users below only if their login is signed with an SSH key that the owner lists',
  ],
  [
    'unsupported',
    `have agents older than ${SUPPORT_WINDOW.agents}, and admit no ordinary user until those are upgraded`,
  ],
] as const;

/**
 * Computes an access report from the log of fact changes. Yields often, so that the caller can free the event loop.
 *
 * @param hold Receives the number of list entries that the report holds in memory, whenever it changes. It may throw.
 */
export function* computeReport(
  changes: readonly FactChange[],
  question: ReportQuestion,
  hold: (entries: number) => void,
): Generator<void, ComputedReport> {
  const timeline = yield* buildTimeline(changes, question.period, question.user);
  const isAsked = (name: string): boolean => name === (question.user ?? name);
  const sites = timeline.sites.filter(({ leaf }) => leaf === (question.leaf ?? leaf));
  let rows: readonly ReportRow[] = [];
  let entries = 0;
  const count = (added: number): void => hold((entries += added));
  const administrators: ComputedReport['administrators'][number][] = [];
  const uncertain = new Set<string>();
  for (const { period, yaml } of timeline.policies) {
    const stored = parsePolicyVersion(yaml);
    yield;
    const policy = withUnconfirmedGroups(stored);
    const unconfirmed = new UnconfirmedGroups(stored);
    const recorded: RecordedUser[] = [];
    for (const version of timeline.users.filter((each) => overlaps(each.period, period))) {
      const user = toUser(version, policy, unconfirmed);
      recorded.push(user);
      yield count(ENTRIES_PER_USER + user.groups.length);
    }
    const holders = question.hasExternalCa ? listCertificateHolders(policy, timeline, question) : [];
    const users = [...recorded, ...holders.filter(({ name }) => isAsked(name))];
    const approved = yield* listPastApprovals({ policy, period }, recorded, timeline);
    // The access to a route depends on the site of its app's own upstream.
    const routed = new Set(policy.apps?.values().flatMap(({ leaf, options }) => (options?.routes ? [leaf] : [])));
    const needed = timeline.sites.filter(({ leaf }) => leaf === (question.leaf ?? leaf) || routed.has(leaf));
    const state = { period, policy, approved, users, sites: needed.filter((each) => overlaps(each.period, period)) };
    const found = [rows, yield* listAccess(state, question, count), yield* listPublications(state, recorded, question)];
    found.push(yield* listShares(state, timeline, question));
    // A row for each user and app would dwarf a report on everyone.
    if (question.user !== undefined) found.push(yield* listOpenIdApps(state, recorded, timeline, question));
    // Most rows outlast a version of the policy, so merging after each version frees most of them.
    rows = yield* mergeReportRows(found.flat());
    count(countRowEntries(rows) - entries);
    for (const name of yield* listUncertainRules(state, question)) uncertain.add(name);
    for (const { name, kind, groups, groupsAfterSignOn = groups, period: own } of users) {
      if (isAdmin(policy, name, groupsAfterSignOn))
        administrators.push({ name, kind, period: intersectPeriods(own, period) });
      yield;
    }
  }
  administrators.sort((a, b) => (a.name === b.name ? a.period.fromMs - b.period.fromMs : a.name < b.name ? -1 : 1));
  return {
    rows,
    administrators: joinPeriods(administrators, (a, b) => a.name === b.name && a.kind === b.kind),
    policyVersions: timeline.policies.map(({ version }) => version),
    notices: listNotices({ ...timeline, sites }, question, [...uncertain].sort()),
  };
}

function toUser({ period, record }: UserVersion, policy: Policy, unconfirmed: UnconfirmedGroups): RecordedUser {
  const { name, kind, logins = [], external } = record;
  const hasLapsed = external !== undefined && external.untilMs <= period.fromMs;
  return {
    period,
    record,
    name,
    kind,
    logins,
    groups: [...getUserGroups(record, period.fromMs), ...unconfirmed.of(record, period.fromMs)],
    groupsAfterSignOn: hasLapsed ? getUserGroups(record, -Infinity) : undefined,
    needsMfaToLogIn: kind !== 'service-account' && isMfaRequiredFor(policy, record),
  };
}

/** Returns the users that the policy or the query names but that have no user record. */
function listCertificateHolders(
  policy: Policy,
  { users }: Timeline,
  { user, period }: ReportQuestion,
): readonly ReportUser[] {
  const subjects = [...policy.admins, ...policy.rules.flatMap((rule) => rule.subjects)];
  const named = subjects.flatMap((subject) => (subject.kind === 'user' ? subject.user : []));
  const names = new Set([...named, ...[...policy.groups.values()].flat(), ...(user === undefined ? [] : [user])]);
  for (const { record } of users) names.delete(record.name);
  return [...names].map((name) => ({
    period,
    name,
    kind: 'certificate',
    groups: [],
    logins: [],
    needsMfaToLogIn: requiresMfaToLogIn(policy, name, []),
  }));
}

/** Explains a report that would otherwise look as if nobody had access. */
function listNotices(
  { sites, users }: Timeline,
  question: ReportQuestion,
  uncertain: readonly string[],
): readonly ReportNotice[] {
  const { user, node, leaf, labels = [], hasExternalCa } = question;
  const notices: ReportNotice[] = [];
  if (hasExternalCa) {
    const message =
      'an external CA issues user certificates, so rules for everyone also admit names that are not listed';
    notices.push({ code: 'external-ca', message });
  } else if (user !== undefined && users.length === 0) {
    notices.push({ code: 'no-such-user', message: `there was no enabled user named ${user} at that time` });
  }
  const isSelected = sites.some((site) =>
    [node ?? '*', ...site.nodes.map(({ name }) => name)].some((name) => selectsHost(question, site, name)),
  );
  if (!isSelected && (leaf !== undefined || labels.length > 0))
    notices.push({ code: 'no-such-target', message: 'no site or node matched the filter at that time' });
  if (uncertain.length > 0) {
    const rules = uncertain.length > MAX_NAMED_RULES ? [...uncertain.slice(0, MAX_NAMED_RULES), '...'] : uncertain;
    const message = `the selected hosts may have names or addresses that agents have not reported, so these rules may also allow access: ${rules.join(', ')}; to see the users of those rules, run the report for the whole site`;
    notices.push({ code: 'unknown-addresses', message });
  }
  return [...notices, ...describeRestrictions(sites, question)];
}

/**
 * Returns notices about closed, locked and unsupported nodes. The report's rows still list these nodes, because an
 * owner can lift a restriction or upgrade an agent without involving the registry.
 */
function describeRestrictions(sites: Timeline['sites'], question: ReportQuestion): readonly ReportNotice[] {
  const unsupported = question.unsupported.map((node) => ({ ...node, restriction: 'unsupported' }));
  const bySite = Map.groupBy([...question.restricted, ...unsupported], ({ leaf }) => leaf);
  const selected = sites.flatMap(
    (site) => bySite.get(site.leaf)?.filter(({ name }) => selectsHost(question, site, name)) ?? [],
  );
  return RESTRICTIONS.flatMap(([wanted, effect]) => {
    const names = [
      ...new Set(selected.flatMap(({ leaf, name, restriction }) => (restriction === wanted ? `${name}.${leaf}` : []))),
    ];
    const message = `these nodes ${effect}: ${listFirst(names, MAX_NAMED_NODES)}`;
    return names.length === 0 ? [] : { code: `${wanted}-nodes` as const, message };
  });
}
