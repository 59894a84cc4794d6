import { evaluatePolicy, mayPublish, toShareKeyLocation, toShareRule } from '@xylem/policy';
import type { Policy, PolicyQuery, Share } from '@xylem/policy';
import { intersectPeriods, overlaps, splitPeriod } from '@xylem/policy/report';
import type { Period, ReportFilter, ReportRow, ReportState, ReportUser } from '@xylem/policy/report';
import type { Timeline } from './timeline.ts';

/** Returns a row for the users who could open each share, and one for its key or its public access. */
export function* listShares(
  { policy, period: whole, users }: ReportState,
  { shares }: Timeline,
  filter: ReportFilter,
): Generator<void, readonly ReportRow[]> {
  const rows: ReportRow[] = [];
  // A share is no machine, so a report on some machines leaves it out.
  if ((filter.leaf ?? filter.node ?? filter.labels?.[0]) !== undefined) return rows;
  const edges = policy.rules.flatMap(({ effect, untilMs }) =>
    effect === 'allow' || untilMs === undefined ? [] : { fromMs: 0, untilMs },
  );
  for (const { period: running, share } of shares) {
    if (!overlaps(running, whole) || share.port !== (filter.port ?? share.port)) continue;
    const withShare = { ...policy, siteLabels: new Map(), shares: new Map([[share.leaf, share]]) };
    for (const period of splitPeriod(intersectPeriods(running, whole), edges))
      yield void rows.push(...toRows(withShare, share, users, period));
  }
  return rows;
}

function toRows(policy: Policy, share: Share, all: readonly ReportUser[], period: Period): readonly ReportRow[] {
  const { host, leaf, node, port } = share;
  const select = (isAdmitted: (query: PolicyQuery) => boolean): ReportRow['users'] =>
    all
      .filter((user) => overlaps(user.period, period))
      .filter(({ name, groups }) =>
        isAdmitted({ user: name, groups, leaf, node, port, app: host, nowMs: period.fromMs }),
      )
      .map(({ name, kind, period: own }) => ({ name, kind, period: own, via: [], ownAccounts: [] }));
  const visitors = select((query) => {
    const { allowed, recordedBy, sealedBy } = evaluatePolicy(policy, query);
    return allowed && (recordedBy ?? sealedBy) === undefined;
  });
  const owners = select((query) => mayPublish(policy, query, toShareKeyLocation(share)));
  const target = { targets: [{ leaf, host: node, period }], ports: [{ from: port, to: port }] };
  const row = { period, rule: toShareRule(share), ...target, accounts: [], exceptions: [], conditions: [] };
  const rows: readonly ReportRow[] = [
    { ...row, kind: 'standing', app: host, users: visitors },
    { ...row, kind: 'published', publishedAt: host, users: owners, ...(!share.isPublic && { publishedKey: 'share' }) },
  ];
  return rows.filter(({ users }) => users.length > 0);
}
