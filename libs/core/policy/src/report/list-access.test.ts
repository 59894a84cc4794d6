import assert from 'node:assert/strict';
import { test } from 'node:test';
import { matchesNetworkPattern, udpPort } from '@xylem/base';
import type { PortRange } from '@xylem/base';
import * as fc from 'fast-check';
import { readPolicy } from '../file/read-policy.ts';
import { matchesLabelSelector, parseLabelSelector } from '../labels/selector.ts';
import { decodeSiteLabels, getNodeLabels } from '../labels/site-labels.ts';
import { allowedSshLogins, evaluatePolicy, listMatchingRules } from '../rules/decide.ts';
import { KUBERNETES_NODE } from '../rules/kubernetes.ts';
import { findRequestableRules } from '../rules/requests.ts';
import type { Policy, PolicyQuery, Rule } from '../rules/types.ts';
import { policies } from '../testing/arbitraries.ts';
import { listAccess } from './list-access.ts';
import { mergeReportRows } from './rows.ts';
import type { Period, ReportFilter, ReportRow, ReportSite, ReportState, ReportUser } from './types.ts';

const DAY = { fromMs: 0, untilMs: 4 };
const PORTS = [22, 80, 443, 5432, 9999, udpPort(53)];
const NODES = ['db', 'db-1', 'vault', '10-1-0-5', KUBERNETES_NODE];

function finish<Result>(steps: Generator<void, Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

function report(state: ReportState, filter: ReportFilter = {}): readonly ReportRow[] {
  return expand(finish(mergeReportRows(finish(listAccess(state, filter)))));
}

function expand(rows) {
  return rows.map((row) => ({ ...row, users: row.users.slice() }));
}

const during = ({ fromMs, untilMs }: Period, atMs: number): boolean => fromMs <= atMs && atMs < untilMs;
const includes = (ranges: readonly PortRange[], port: number): boolean =>
  ranges.some(({ from, to }) => from <= port && port <= to);
const maybe = <Value>(value: fc.Arbitrary<Value>) => fc.oneof(fc.constant(undefined), fc.constant(undefined), value);

const ruleExtras = fc.record({
  isSeal: fc.boolean(),
  labels: maybe(fc.constantFrom('env=prod', 'env=dev', 'role=db').map((text) => parseLabelSelector([text]))),
  untilMs: maybe(fc.integer({ min: 0, max: 5 })),
  logins: maybe(fc.constantFrom(['root'], ['deploy', '{user}'])),
  mfaMs: maybe(fc.constantFrom(1_000, 60_000)),
  requestable: maybe(fc.constant({ approvers: [], maxDurationMs: 1_000 })),
  target: maybe(
    fc.constantFrom(
      { node: '10.1.0.0/16', ports: undefined },
      { node: KUBERNETES_NODE, ports: [443] },
      { node: '*', ports: [{ from: 20, to: 500 }] },
    ),
  ),
  /** Makes an allow rule that of an approved request, which starts at this time. */
  approvedAtMs: maybe(fc.integer({ min: 0, max: 3 })),
});

/** Generates two consecutive versions of something, either of which may be absent. */
function versions<Value extends object>(value: fc.Arbitrary<Value>): fc.Arbitrary<(Value & { period: Period })[]> {
  const optional = fc.option(value, { nil: undefined });
  return fc
    .tuple(optional, optional, fc.integer({ min: 1, max: 4 }))
    .map(([first, second, atMs]) => [
      ...(first ? [{ ...first, period: { fromMs: 0, untilMs: atMs } }] : []),
      ...(second && atMs < 4 ? [{ ...second, period: { fromMs: atMs, untilMs: 4 } }] : []),
    ]);
}

const users = (name: string): fc.Arbitrary<ReportUser[]> =>
  versions(
    fc.record({
      name: fc.constant(name),
      kind: fc.constant('person'),
      groups: fc.subarray(['dba', 'ops', 'web']),
      logins: fc.subarray(['pi']),
      needsMfaToLogIn: fc.constant(false),
    }),
  );

const sites = (leaf: string): fc.Arbitrary<ReportSite[]> =>
  versions(
    fc.tuple(fc.constantFrom('env=prod', 'env=dev'), fc.boolean(), fc.subarray(NODES)).map(([env, hasRole, names]) => ({
      leaf,
      labels: decodeSiteLabels({ leaf, labels: [env], nodes: hasRole ? [{ node: 'db', labels: ['role=db'] }] : [] }),
      nodes: names.map((name) => ({ name, isCluster: name === KUBERNETES_NODE })),
      hasAllNodes: true,
    })),
  );

const states: fc.Arbitrary<ReportState> = fc
  .tuple(
    policies,
    fc.array(ruleExtras, { minLength: 6, maxLength: 6 }),
    fc.tuple(users('alice'), users('bob'), users('carol')),
    fc.tuple(sites('berlin'), sites('edge-1'), sites('edge-2')),
  )
  .map(([policy, extras, allUsers, allSites]) => {
    const all = policy.rules.map((base, index) => {
      const { isSeal, target, approvedAtMs, labels, untilMs, ...allowKeys } = extras[index];
      const effect = base.effect === 'record' && isSeal ? 'seal' : base.effect;
      const targets = target ? [...base.targets, target] : base.targets;
      const rule: Rule = { ...base, effect, targets, labels, untilMs, ...(effect === 'allow' && allowKeys) };
      const isApproved = effect === 'allow' && untilMs !== undefined && rule.requestable === undefined;
      return { rule, fromMs: isApproved ? approvedAtMs : undefined };
    });
    const request = { rule: 'on-call', scope: '', approver: 'dave', reason: 'incident' };
    return {
      period: DAY,
      policy: { ...policy, rules: all.flatMap(({ rule, fromMs }) => (fromMs === undefined ? rule : [])) },
      approved: all.flatMap(({ rule, fromMs }) =>
        fromMs === undefined ? [] : { rule, request: { ...request, id: rule.name }, period: { ...DAY, fromMs } },
      ),
      users: allUsers.flat(),
      sites: allSites.flat(),
    };
  });

/** What the decision function says about one dial: a line for each rule that allows it or lets the user request it. */
function decide(policy: Policy, query: PolicyQuery, user: ReportUser): readonly string[] {
  const describe = (kind: string, rule: Rule, within: Policy): string[] => {
    const { allowed, mfa, recordedBy, sealedBy } = evaluatePolicy(within, query);
    return allowed
      ? [`${kind} ${rule.name} ${mfa?.maxAgeMs} ${recordedBy !== undefined} ${sealedBy !== undefined}`]
      : [];
  };
  const direct = [...new Set(listMatchingRules(policy, query))]
    .filter(({ effect }) => effect === 'allow')
    .flatMap((rule) => describe(rule.untilMs === undefined ? 'standing' : 'temporary', rule, policy));
  const requestable = findRequestableRules(policy, query).flatMap((rule) =>
    describe('requestable', rule, { ...policy, rules: [...policy.rules, { ...rule, requestable: undefined }] }),
  );
  return [...direct, ...requestable, ...allowedSshLogins(policy, query, user.logins)].sort();
}

/** What the report says about the same dial. */
function lookUp(rows: readonly ReportRow[], { user, leaf, node, port, nowMs, isCluster }: PolicyQuery): string[] {
  const accounts = new Set<string>();
  const lines = rows.flatMap((row) => {
    const member = row.users.find(({ name, period }) => name === user && during(period, nowMs));
    const hasTarget = row.targets.some(
      (each) => each.leaf === leaf && each.host === node && during(each.period, nowMs),
    );
    if (!member || !hasTarget || !during(row.period, nowMs) || !includes(row.ports, port)) return [];
    const find = (wanted: string) => row.conditions.find(({ kind, ports }) => kind === wanted && includes(ports, port));
    if (row.kind !== 'requestable' && !isCluster)
      for (const name of [...row.accounts, ...member.ownAccounts]) if (name !== '{user}') accounts.add(name);
    return `${row.kind} ${row.rule.name} ${find('mfa')?.maxAgeMs} ${!!find('recorded')} ${!!find('sealed')}`;
  });
  return [...lines, ...accounts].sort();
}

function policyAt({ policy, approved, sites: all }: ReportState, atMs: number): Policy {
  const rules = approved.filter(({ period }) => during(period, atMs)).map(({ rule }) => rule);
  const siteLabels = new Map(
    all.filter(({ period }) => during(period, atMs)).map((site) => [site.leaf, site.labels ?? assert.fail()]),
  );
  return { ...policy, rules: [...policy.rules, ...rules], siteLabels };
}

test('the report agrees with the decision function on every user, node, port and moment', async () => {
  const selectors = fc.constantFrom([], ['env=prod'], ['role!=db']).map(parseLabelSelector);
  let allowed = 0;
  await fc.assert(
    fc.property(states, selectors, (state, labels) => {
      const rows = report(state, { labels });
      for (const nowMs of [0, 1, 2, 3]) {
        const policy = policyAt(state, nowMs);
        for (const user of state.users.filter(({ period }) => during(period, nowMs))) {
          for (const site of state.sites.filter(({ period }) => during(period, nowMs))) {
            for (const [node, port] of NODES.flatMap((name) => PORTS.map((each) => [name, each] as const))) {
              const [{ leaf }, { name, groups }, isCluster] = [site, user, node === KUBERNETES_NODE];
              const query = { user: name, groups, leaf, node, port, nowMs, isCluster, isListedNode: true };
              const isSelected =
                site.nodes.some((each) => each.name === node) &&
                matchesLabelSelector(labels, getNodeLabels(site.labels, node));
              const expected = isSelected ? decide(policy, query, user) : [];
              assert.deepEqual(lookUp(rows, query), expected);
              allowed += expected.length;
            }
          }
        }
      }
      for (const { period, users: members, targets } of rows) {
        for (const [member, target] of members.flatMap((each) => targets.map((other) => [each, other])))
          assert.ok([0, 1, 2, 3].some((atMs) => [period, member.period, target.period].every((p) => during(p, atMs))));
      }
    }),
    { numRuns: 150 },
  );
  assert.ok(allowed > 100, 'the generated policies allow something');
});

test('a subnet is reported exactly where the decision function allows a host in it', async () => {
  await fc.assert(
    fc.property(states, (state) => {
      const [node, nowMs] = ['10-1-9-9', 2];
      const policy = policyAt(state, nowMs);
      const asHost = report(state).map((row) => ({
        ...row,
        targets: row.targets.map((each) => (matchesNetworkPattern(each.host, node) ? { ...each, host: node } : each)),
      }));
      for (const user of state.users.filter(({ period }) => during(period, nowMs))) {
        for (const { leaf } of state.sites.filter(({ period }) => during(period, nowMs))) {
          const query = { user: user.name, groups: user.groups, leaf, node, port: 22, nowMs };
          assert.deepEqual(lookUp(asHost, query), decide(policy, query, user));
          assert.deepEqual(lookUp(report(state, { leaf, node, port: 22 }), query), decide(policy, query, user));
        }
      }
    }),
    { numRuns: 150 },
  );
});

function stateOf(rules: string, user: Partial<ReportUser> = {}, site: Partial<ReportSite> = {}): ReportState {
  const read = readPolicy(`rules:\n${rules}`);
  assert.ok(read.ok);
  const nodes = [{ name: 'db', isCluster: false }];
  return {
    ...{ period: DAY, policy: read.policy, approved: [] },
    users: [{ period: DAY, name: 'alice', kind: 'person', groups: [], logins: [], needsMfaToLogIn: false, ...user }],
    sites: [{ period: DAY, leaf: 'berlin', labels: undefined, nodes, hasAllNodes: true, ...site }],
  };
}

test('patterns stand for subnets and unknown nodes, and name the parts that are denied', () => {
  const rules = `
  - { name: all, allow: [alice], sites: [berlin], nodes: ['*'], networks: [10.1.0.0/16] }
  - { name: secrets, deny: [alice], sites: [berlin], nodes: [vault], networks: [10.1.5.0/24, 10.2.0.0/16] }`;
  const rows = report(stateOf(rules, {}, { hasAllNodes: false }));
  assert.deepEqual(
    rows.map(({ targets, exceptions }) => `${targets.map(({ host }) => host).join()} - ${exceptions.join()}`).sort(),
    ['* - vault', '10.1.0.0/16 - 10.1.5.0/24', 'db - '],
  );
});

test('access that only a new sign-on restores is listed with that condition', () => {
  const rules = `
  - { name: by-group, allow: [group:dba], sites: [berlin], nodes: [db] }
  - { name: by-name, allow: [alice], sites: [berlin], nodes: [db] }`;
  const rows = report(stateOf(rules, { groupsAfterSignOn: ['dba'] }));
  assert.deepEqual(
    rows.map(({ rule, conditions }) => [rule.name, conditions.map(({ kind }) => kind)]),
    [
      ['by-group', ['sign-on']],
      ['by-name', []],
    ],
  );
});

test('a policy change that does not concern a rule leaves its row whole', () => {
  const state = stateOf(`  - { name: all, allow: [alice], sites: [berlin], nodes: [db] }`);
  const halves = [0, 2].flatMap((fromMs) =>
    finish(listAccess({ ...state, period: { fromMs, untilMs: fromMs + 2 } }, {})),
  );
  assert.deepEqual(expand(finish(mergeReportRows(halves))), report(state));
});
