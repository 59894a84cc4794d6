/** Determines when approved requests, publications and OpenID sign-ins were in effect. It reuses the functions that enforce them. */
import { findSharedAppHost, evaluatePolicy, listRestrictingRules, mayPublish, listNamedRoutes } from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import type { SiteLabels } from '@xylem/policy/labels';
import {
  closesOtherName,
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
  for (const user of users.filter(({ record }) => record.published.length > 0)) {
    const listPolicies = splitByRules(state, user);
    for (const publication of user.record.published) {
      const host = findSharedAppHost(publication.at) ?? '';
      // The keys of an app open its routes too.
      const routes = listNamedRoutes(host, state.policy.apps?.get(host)).filter((route) =>
        sites.get(route.leaf)?.some((site) => selectsPort(filter, site, route)),
      );
      for (const site of sites.get(publication.leaf) ?? []) {
        const known = intersectPeriods(state.period, user.period);
        const valid = { fromMs: 0, untilMs: publication.untilMs ?? Infinity };
        const whole = intersectPeriods(known, valid);
        const targets = [...(selectsPort(filter, site, publication) ? [publication] : []), ...routes];
        if (!overlaps(known, valid) || !overlaps(whole, site.period)) continue;
        const offered = site.nodes.filter(({ name }) => name === publication.node);
        if (offered.length > 0 && offered.every(({ isDatabase }) => isDatabase)) continue;
        for (const { period, policy } of listPolicies(site, whole))
          for (const target of targets)
            yield void rows.push(...toPublishedRows(policy, site, user, publication, period, target));
      }
    }
  }
  return rows;
}

/** Returns a row for each app and period in which the app had an OpenID client, and the user could sign in to it. */
export function* listOpenIdApps(
  state: ReportState,
  users: readonly RecordedUser[],
  { openIdClients }: Timeline,
  filter: ReportFilter,
): Generator<void, readonly ReportRow[]> {
  const rows: ReportRow[] = [];
  for (const { host: app, period: registered } of openIdClients) {
    const upstream = state.policy.apps?.get(app);
    if (upstream === undefined) continue;
    const { leaf, node, port } = upstream;
    const known = state.sites.filter((site) => site.leaf === leaf);
    // The registry signs a user in even if the app's site has no agent.
    const absent = splitPeriod(
      state.period,
      known.map(({ period }) => period),
    )
      .filter((period) => !known.some((site) => overlaps(site.period, period)))
      .map((period): ReportSite => ({ period, leaf, labels: undefined, nodes: [], hasAllNodes: false }));
    for (const site of [...known, ...absent].filter((each) => selectsPort(filter, each, upstream))) {
      for (const user of users) {
        const { name, kind, groups, groupsAfterSignOn = groups } = user;
        const whole = [user.period, registered].reduce(intersectPeriods, state.period);
        for (const { period, policy } of splitByRules(state, user)(site, whole)) {
          const query = { user: name, groups: groupsAfterSignOn, leaf, node, port, app, nowMs: period.fromMs };
          const decision = evaluatePolicy(policy, query);
          const rule = decision.allowed ? policy.rules.find((each) => each.name === decision.rule) : undefined;
          const request = state.approved.find((each) => each.rule === rule)?.request;
          if (rule !== undefined)
            rows.push({ kind: 'openid', app, period, rule, request, ...describeSingle({ name, kind }, upstream) });
          yield;
        }
      }
    }
  }
  return rows;
}

/** Returns a function that splits a period wherever one of the user's rules begins or ends, and gives each part's policy. */
function splitByRules({ policy, approved: all }: ReportState, { name }: ReportUser) {
  const approved = all.filter(({ rule }) => rule.subjects.some((each) => each.kind === 'user' && each.user === name));
  const edges = [
    ...policy.rules.flatMap(({ untilMs }): Period[] => (untilMs === undefined ? [] : [{ fromMs: 0, untilMs }])),
    ...approved.flatMap(({ period, rule }) => [period, { ...period, untilMs: rule.untilMs ?? 0 }]),
  ];
  return (site: ReportSite, whole: Period): readonly { readonly period: Period; readonly policy: Policy }[] => {
    const shared = intersectPeriods(whole, site.period);
    const siteLabels = new Map(site.labels === undefined ? [] : [[site.leaf, site.labels]]);
    return (shared.fromMs < shared.untilMs ? splitPeriod(shared, edges) : []).map((period) => {
      const active = approved.filter((each) => overlaps(each.period, period)).map(({ rule }) => rule);
      const rules = active.length === 0 ? policy.rules : [...policy.rules, ...active];
      return { period, policy: { ...policy, rules, siteLabels } };
    });
  };
}

/** Returns the fields of a row about one user and one port. */
function describeSingle(
  user: Pick<ReportUser, 'name' | 'kind'>,
  { leaf, node, port }: Pick<PublicationRecord, 'leaf' | 'node' | 'port'>,
): Pick<ReportRow, 'users' | 'targets' | 'accounts' | 'ports' | 'exceptions' | 'conditions'> {
  const period = { fromMs: 0, untilMs: Infinity };
  return {
    accounts: [],
    ports: [{ from: port, to: port }],
    exceptions: [],
    conditions: [],
    users: [{ ...user, period, via: [], ownAccounts: [] }],
    targets: [{ leaf, host: node, period }],
  };
}

function selectsPort(
  filter: ReportFilter,
  site: ReportSite,
  { node, port }: Pick<PublicationRecord, 'node' | 'port'>,
): boolean {
  const names = selectsHost(filter, site, node) ? [{ node, port: filter.port }] : listSelectedHosts(filter, site);
  return names.some((name) => name.node === node && port === (name.port ?? port));
}

function toPublishedRows(
  policy: Policy,
  site: ReportSite,
  { name, kind, groups }: ReportUser,
  { at, leaf, node, port, keys, sources, untilMs: endMs }: PublicationRecord,
  period: Period,
  target: Pick<PublicationRecord, 'leaf' | 'node' | 'port'>,
): readonly ReportRow[] {
  const query = { user: name, groups, leaf, node, port, app: findSharedAppHost(at), nowMs: period.fromMs };
  const deciding = mayPublish(policy, query, parsePort(at) ?? at) ? evaluatePolicy(policy, query).rule : undefined;
  const found = policy.rules.find((each) => each.name === deciding);
  if (found === undefined) return [];
  const rule = endMs === undefined ? found : { ...found, untilMs: Math.min(endMs, found.untilMs ?? endMs) };
  const closes = (each: Rule): boolean => closesOtherName(each, site, query);
  if (query.app === undefined && listRestrictingRules(policy, query).some(closes)) return [];
  const terms = describeSingle({ name, kind }, target);
  const limit = (networks: readonly string[] | undefined): ReportRow['conditions'] =>
    networks === undefined ? [] : [{ kind: 'source', networks, ports: terms.ports }];
  const row = {
    kind: 'published',
    publishedAt: at,
    period,
    rule,
    ...terms,
    conditions: limit(sources),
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
