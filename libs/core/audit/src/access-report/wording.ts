import { truncateToSeconds } from '@xylem/base';
import { isShareSite } from '@xylem/policy/shares';
import type { admin } from '@xylem/wire/admin';

type Row = admin.AccessReportRow;

/** The kinds of access, in the order in which they are shown. An optional one is shown only if it has rows. */
export const REPORT_SECTIONS = [
  { kind: 'standing', title: 'Standing access', note: 'has no end', isOptional: false },
  { kind: 'temporary', title: 'Temporary access', note: 'approved requests, and rules that expire', isOptional: false },
  { kind: 'requestable', title: 'Requestable access', note: 'needs an approval first', isOptional: false },
  {
    kind: 'published',
    title: 'Published services',
    note: 'open without a login, to everyone unless a key is named',
    isOptional: true,
  },
  {
    kind: 'openid',
    title: 'OpenID apps',
    note: "receive the user's ID, name, email address and groups at sign-in",
    isOptional: true,
  },
] as const;

const CONDITIONS: ReadonlyMap<string, string> = new Map([
  ['mfa', 'second factor'],
  ['mfa-at-login', 'second factor at login'],
  ['sign-on', 'after a new single sign-on'],
  ['source', 'only from'],
  ['certificate', 'client certificate'],
]);

/** Describes the period and the policy versions that a report covers. */
export function describeCoverage({ since, until, policyVersions }: admin.AccessReportSummary): string {
  const time = until === '' ? `at ${truncateToSeconds(since)}` : `at any time ${describeLimits({ since, until })}`;
  const [first, last] = [policyVersions[0], policyVersions.at(-1)];
  if (first === undefined) return `${time}, when no policy was set`;
  return `${time}, under policy ${first === last ? `version ${first}` : `versions ${first} to ${last}`}`;
}

export function describeHistory({ historySince }: admin.AccessReportSummary): string {
  return historySince === ''
    ? 'Past access is known from the time at which the registry first stored its history.'
    : `Past access is known from ${truncateToSeconds(historySince)}.`;
}

/** Describes the part of a report's period in which an entry applied. Empty if it applied throughout. */
export function describeLimits({ since, until }: Pick<Row, 'since' | 'until'>): string {
  return [since && `from ${truncateToSeconds(since)}`, until && `until ${truncateToSeconds(until)}`]
    .filter((part) => part !== '')
    .join(' ');
}

export function formatReportTarget({ node, site }: admin.AccessReportTarget): string {
  if (isShareSite(site)) return "a user's computer";
  return /[.:/]/.test(node) ? `${node} at ${site}` : `${node}.${site}`;
}

export function describeReportPorts({ ports, deniedPorts }: Row): string {
  if (ports.length > 0) return ports.join(',');
  return deniedPorts.length === 0 ? 'all' : `all except ${deniedPorts.join(',')}`;
}

/** Lists the SSH accounts. `{user}` is expanded if `user` is given or the row has only one user. */
export function describeAccounts(
  { accounts, users, userCount }: Row,
  user = userCount === 1 ? users[0] : undefined,
): readonly string[] {
  return [...new Set(accounts.flatMap((name) => (name === '{user}' ? (user?.ownAccounts ?? name) : name)))];
}

/** Lists the restrictions on a row's access, other than ports and times. */
export function describeConditions({
  conditions,
  deniedTargets,
  publishedKey,
  app,
  kind: access,
}: Row): readonly string[] {
  const described = conditions.map(({ kind, maxAge, ports, networks = '' }) =>
    [
      kind === 'app-only'
        ? `${access === 'openid' ? 'signing in to' : 'only the app'} ${app}`
        : (CONDITIONS.get(kind) ?? kind),
      networks,
      maxAge && `within ${maxAge}`,
      ports.length > 0 ? `on port ${ports.join(',')}` : '',
    ]
      .filter((part) => part !== '')
      .join(' '),
  );
  if (publishedKey) described.push(`key ${publishedKey}`);
  return [...described, ...deniedTargets.map((target) => `not ${target}`)];
}

/** Lists the SSH logins of a policy check, each with its expiry, if any. */
export function describeCheckedLogins({ logins, loginExpiries }: admin.CheckPolicyResponse): string {
  return logins
    .map((login, index) => `${login} ${describeLimits({ since: '', until: loginExpiries[index] ?? '' })}`.trimEnd())
    .join(', ');
}
