/** Puts a change's effect on access into the words of the review, for its audit event. */
import { ANY_USER } from '@xylem/audit';
import type { ChangeSummary } from '@xylem/audit';
import { formatAccessChange, formatTarget, truncate } from '@xylem/base';
import { lineDiff } from '@xylem/base/line-diff';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/pki';
import { readPolicy, redactPolicyText, formatRoutes } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { SiteLabels } from '@xylem/policy/labels';
import { diffAccess, diffAccessInSteps } from '@xylem/policy/review';
import type { AccessState } from '@xylem/policy/review';
import type { resources } from '@xylem/wire/admin';
import type { StoreMirror } from '../../store/mirror.ts';
import { runPaced } from '../../store/pacer.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { decodeUser, getUserGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

type Pair<Value> = readonly [before: Value, after: Value];

interface AccessChanges {
  readonly changes: readonly resources.ResourceAccessChange[];
  readonly omitted: number;
  readonly incomplete: boolean;
}

/** Stands for a missing or unreadable policy, which denies everything. */
const NO_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
/** A directory can change thousands of users in a row. Beyond this, a summary would have hundreds of sentences anyway. */
const MAX_USER_STEPS = 200_000;
const CONTEXT_LINES = 2;
const MAX_LINE_CHARACTERS = 1_000;

/** @param affected The users whose access changes. */
export function summarizeAccess(access: AccessChanges, affected: ReadonlySet<string>): ChangeSummary {
  const summary = listSentences(access);
  return {
    summary: summary.length === 0 ? ['no access changes'] : summary,
    affected: access.incomplete ? [ANY_USER] : [...affected].sort().map((name) => `user/${name}`),
  };
}

export async function summarizePolicyChange(
  texts: Pair<string>,
  records: readonly UserRecord[],
  nowMs: number,
): Promise<ChangeSummary> {
  const [before, after] = [parse(texts[0]), parse(texts[1])];
  const [users, affected] = [listEnabled(records, nowMs), new Set<string>()];
  const access = await runPaced(
    diffAccessInSteps({ policy: before, users }, { policy: after, users }, nowMs, affected),
  );
  const others = [...listMemberChanges([before, after], affected), ...listAppChanges([before, after])];
  // A rule or role can add nothing to what the user has through a group.
  for (const entry of listNamedUsers(before).symmetricDifference(listNamedUsers(after)))
    affected.add(entry.slice(0, entry.indexOf(' ')));
  const { summary = [], ...rest } = summarizeAccess(access, affected);
  // Auditors read the log, and the secrets of an unreadable policy cannot be found.
  const lines = lineDiff(before === NO_POLICY ? '' : redactPolicyText(texts[0]), redactPolicyText(texts[1]));
  return { ...rest, summary: [...summary, ...others], diff: selectChangedLines(lines) };
}

export async function summarizeLabelChange(
  mirror: StoreMirror,
  sites: Pair<SiteLabels>,
  nowMs: number,
): Promise<ChangeSummary> {
  const policy = readStoredPolicy(mirror);
  if (policy.rules.every(({ labels }) => labels === undefined)) return {};
  const records = mirror.decodeUnder(USERS_PREFIX, decodeUser).filter((user) => user !== undefined);
  const [users, affected] = [listEnabled(records, nowMs), new Set<string>()];
  const toState = (site: SiteLabels): AccessState => ({
    policy: { ...policy, siteLabels: new Map([[site.leaf, site]]) },
    users,
  });
  return summarizeAccess(
    await runPaced(diffAccessInSteps(toState(sites[0]), toState(sites[1]), nowMs, affected)),
    affected,
  );
}

/** Lists what a user gains and loses by being added, removed, enabled or disabled, or by a change of assigned groups. */
export function listUserAccessChanges(
  mirror: StoreMirror,
  [before, after]: Pair<UserRecord | undefined>,
  nowMs: number,
): readonly string[] {
  const name = (after ?? before)?.name ?? '';
  if (before?.disabled === after?.disabled && before?.groups.join() === after?.groups.join()) return [];
  const policy = readStoredPolicy(mirror);
  const toState = (user: UserRecord | undefined): AccessState => ({
    policy,
    users: new Map([[name, user?.disabled === false ? getUserGroups(user, nowMs) : undefined]]),
  });
  return listSentences(diffAccess(toState(before), toState(after), nowMs, undefined, MAX_USER_STEPS));
}

function listSentences({ changes, omitted, incomplete }: AccessChanges): readonly string[] {
  return [
    // First, because the log cuts the end of a long summary.
    ...(incomplete || omitted > 0 ? ['the change is too large to list in full'] : []),
    ...changes.map((change) => `${formatAccessChange(change)}${change.conditions && ` (${change.conditions})`}`),
  ];
}

/** A disabled user is left out, and so counts like a user who does not exist yet: a rule that names them is listed. */
function listEnabled(users: readonly UserRecord[], nowMs: number): AccessState['users'] {
  return new Map(users.filter(({ disabled }) => !disabled).map((user) => [user.name, getUserGroups(user, nowMs)]));
}

/** Returns `USER PLACE` for each place of the policy that names a user. */
function listNamedUsers({ admins, auditors = [], rules }: Policy): ReadonlySet<string> {
  const list = (subjects: Policy['admins'], place: string): string[] =>
    subjects.flatMap((subject) => (subject.kind === 'user' ? `${subject.user} ${place}` : []));
  const ofRules = rules.flatMap(({ name, subjects, requestable }) => [
    ...list(subjects, `rule ${name}`),
    ...list(requestable?.approvers ?? [], `approver ${name}`),
  ]);
  return new Set([...list(admins, 'admin'), ...list(auditors, 'auditor'), ...ofRules]);
}

function* listMemberChanges([before, after]: Pair<Policy>, affected: Set<string>): Generator<string> {
  for (const group of new Set([...before.groups.keys(), ...after.groups.keys()])) {
    const members = new Set(after.groups.get(group));
    for (const user of members.symmetricDifference(new Set(before.groups.get(group)))) {
      affected.add(user);
      yield `user:${user} ${members.has(user) ? 'joins' : 'leaves'} group ${group}`;
    }
  }
}

/** Options are not compared, because auditors must not learn that the value of a request header has changed. */
function* listAppChanges([before, after]: Pair<Policy>): Generator<string> {
  for (const [host, app] of after.apps ?? []) {
    const old = before.apps?.get(host);
    if (old === undefined) yield `app ${host} is added, for ${formatTarget(app)}`;
    else if (formatTarget(old) !== formatTarget(app)) yield `app ${host} now leads to ${formatTarget(app)}`;
    const routes = formatRoutes(app);
    if (routes !== formatRoutes(old))
      yield `app ${host} ${routes === '' ? 'no longer has routes' : `now routes ${routes}`}`;
  }
  for (const host of before.apps?.keys() ?? []) if (after.apps?.has(host) !== true) yield `app ${host} is removed`;
}

function selectChangedLines(all: readonly string[]): readonly string[] {
  const isNearChange = (index: number): boolean =>
    all.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some((line) => !line.startsWith(' '));
  return all.flatMap((line, index) => {
    if (isNearChange(index)) return truncate(line, MAX_LINE_CHARACTERS);
    return isNearChange(index - 1) ? ' ...' : [];
  });
}

function parse(text: string): Policy {
  const read = readPolicy(text);
  return read.ok ? read.policy : NO_POLICY;
}

function readStoredPolicy(mirror: StoreMirror): Policy {
  return parse(mirror.decode(POLICY_KEY, decodePolicyRecord)?.yaml ?? '');
}
