/** Determines when approved requests and publications were in effect. It reuses the functions that enforce them. */
import { findSharedAppHost, evaluatePolicy, mayPublish } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { SiteLabels } from '@xylem/policy/labels';
import {
  intersectPeriods,
  joinPeriods,
  listSelectedHosts,
  overlaps,
  selectsHost,
  splitPeriod,
} from '@xylem/policy/report';
import type {
  ApprovedRule,
  Period,
  ReportFilter,
  ReportRow,
  ReportSite,
  ReportState,
  ReportUser,
} from '@xylem/policy/report';
import { parsePort } from '@xylem/base';
import { formatRequestScope } from '../requests/request-view.ts';
import { listApprovals } from '../policy/temporary-rules.ts';
import type { PublicationRecord, UserRecord } from '../../store/records/user-record.ts';
import type { Timeline } from './timeline.ts';

export interface RecordedUser extends ReportUser {
  readonly record: UserRecord;
}

/** A request is in effect only while the policy, the user's groups and the labels still permit it. */
export function* listPastApprovals(
  { policy: stored, period: whole }: Pick<ReportState, 'policy' | 'period'>,
  users: readonly RecordedUser[],
  { requests, sites }: Timeline,
): Generator<void, readonly ApprovedRule[]> {
  const byName = Map.groupBy(users, ({ name }) => name);
  const labelled = joinPeriods(
    sites.filter(({ labels }) => labels !== undefined),
    (a, b) => a.leaf === b.leaf && JSON.stringify(a.labels, toEntries) === JSON.stringify(b.labels, toEntries),
  );
  const changing = labelled.map(({ period }) => period).filter((period) => splitPeriod(whole, [period]).length > 1);
  const steps = requests.flatMap(({ record, period: stated }) => {
    const open = intersectPeriods(intersectPeriods(stated, whole), { fromMs: 0, untilMs: record.untilMs });
    return (byName.get(record.user) ?? [])
      .filter((user) => overlaps(user.period, open))
      .flatMap((user) =>
        splitPeriod(intersectPeriods(user.period, open), changing).map((period) => ({ record, user, period })),
      );
  });
  const labelsAt = replayLabels(labelled);
  const found = new Map<string, readonly ApprovedRule[]>();
  for (const { record, user, period } of steps.sort((a, b) => a.period.fromMs - b.period.fromMs)) {
    const policy = { ...stored, siteLabels: labelsAt(period.fromMs) };
    const context = {
      policy,
      groups: new Map([[user.name, user.groups]]),
      findUser: () => user.record,
      nowMs: period.fromMs,
    };
    const { id, decidedBy: approver = '', reason } = record;
    for (const { source, rules } of listApprovals(record, context)) {
      const request = { id, rule: source.name, scope: formatRequestScope(record), approver, reason };
      for (const rule of rules) {
        const key = JSON.stringify([request, rule]);
        found.set(
          key,
          joinPeriods([...(found.get(key) ?? []), { period, rule, request }], () => true),
        );
      }
    }
    yield;
  }
  return [...found.values()].flat();
}

function toEntries(_key: string, value: unknown): unknown {
  return value instanceof Map ? [...value] : value;
}

/**
 * Returns a function that looks up the labels at a given time. That function reuses one map, so it must be called in
 * chronological order.
 */
function replayLabels(sites: readonly ReportSite[]): (atMs: number) => ReadonlyMap<string, SiteLabels> {
  const events = [
    ...sites.map(({ leaf, period }) => ({ leaf, labels: undefined, atMs: period.untilMs })),
    ...sites.map(({ leaf, period, labels }) => ({ leaf, labels, atMs: period.fromMs })),
  ].sort((a, b) => a.atMs - b.atMs);
  const current = new Map<string, SiteLabels>();
  let next = 0;
  return (atMs) => {
    for (let event = events[next]; event !== undefined && event.atMs <= atMs; event = events[(next += 1)]) {
      if (event.labels === undefined) current.delete(event.leaf);
      else current.set(event.leaf, event.labels);
    }
    return current;
  };
}

/**
 * Returns report rows for the periods in which the policy permitted each publication. A publication with keys gets a
 * row per key.
 */
export function* listPublications(
  state: ReportState,
  users: readonly RecordedUser[],
  filter: ReportFilter,
): Generator<void, readonly ReportRow[]> {
  const rows: ReportRow[] = [];
  const sites = Map.groupBy(state.sites, ({ leaf }) => leaf);
  const expiries = state.policy.rules.flatMap(({ untilMs }): Period[] =>
    untilMs === undefined ? [] : [{ fromMs: 0, untilMs }],
  );
  for (const user of users.filter(({ record }) => record.published.length > 0)) {
    const approved = state.approved.filter(({ rule }) =>
      rule.subjects.some((each) => each.kind === 'user' && each.user === user.name),
    );
    const edges = [
      ...expiries,
      ...approved.flatMap(({ period, rule }) => [period, { ...period, untilMs: rule.untilMs ?? 0 }]),
    ];
    for (const publication of user.record.published) {
      for (const site of sites.get(publication.leaf) ?? []) {
        const whole = intersectPeriods(state.period, user.period);
        if (!overlaps(whole, site.period) || !selectsPublication(filter, site, publication)) continue;
        const offered = site.nodes.filter(({ name }) => name === publication.node);
        if (offered.length > 0 && offered.every(({ isDatabase }) => isDatabase)) continue;
        for (const period of splitPeriod(intersectPeriods(whole, site.period), edges)) {
          const active = approved.filter((each) => overlaps(each.period, period)).map(({ rule }) => rule);
          const rules = active.length === 0 ? state.policy.rules : [...state.policy.rules, ...active];
          const siteLabels = new Map(site.labels === undefined ? [] : [[site.leaf, site.labels]]);
          yield void rows.push(...toPublishedRows({ ...state.policy, rules, siteLabels }, user, publication, period));
        }
      }
    }
  }
  return rows;
}

function selectsPublication(filter: ReportFilter, site: ReportSite, { node, port }: PublicationRecord): boolean {
  const names = selectsHost(filter, site, node) ? [{ node, port: filter.port }] : listSelectedHosts(filter, site);
  return names.some((name) => name.node === node && port === (name.port ?? port));
}

function toPublishedRows(
  policy: Policy,
  { name, kind, groups }: ReportUser,
  { at, leaf, node, port, keys, sources }: PublicationRecord,
  period: Period,
): readonly ReportRow[] {
  const query = { user: name, groups, leaf, node, port, app: findSharedAppHost(at), nowMs: period.fromMs };
  const deciding = mayPublish(policy, query, parsePort(at) ?? at) ? evaluatePolicy(policy, query).rule : undefined;
  const rule = policy.rules.find((each) => each.name === deciding);
  if (rule === undefined) return [];
  const always = { fromMs: 0, untilMs: Infinity };
  const users = [{ name, kind, period: always, via: [], ownAccounts: [] }];
  const terms = { accounts: [], ports: [{ from: port, to: port }], exceptions: [] };
  const limit = (networks: readonly string[] | undefined): ReportRow['conditions'] =>
    networks === undefined ? [] : [{ kind: 'source', networks, ports: terms.ports }];
  const targets = [{ leaf, host: node, period: always }];
  const row = {
    kind: 'published',
    publishedAt: at,
    period,
    rule,
    ...terms,
    conditions: limit(sources),
    users,
    targets,
  } as const;
  if (keys === undefined) return [row];
  return keys.flatMap(({ name: publishedKey, expiresAtMs: untilMs, pathPrefix = '', ...key }) => {
    const valid = { fromMs: 0, untilMs };
    const expiring = { ...rule, untilMs: Math.min(untilMs, rule.untilMs ?? untilMs) };
    return overlaps(period, valid)
      ? {
          ...row,
          ...(key.isPublic !== true && { publishedKey }),
          conditions: [
            ...row.conditions,
            ...limit(key.sources),
            ...(key.isCertificate === true ? [{ kind: 'certificate', ports: terms.ports } as const] : []),
          ],
          publishedAt: `${findSharedAppHost(at) ?? at}${pathPrefix}`,
          rule: key.isPublic === true ? rule : expiring,
          period: intersectPeriods(period, valid),
        }
      : [];
  });
}
