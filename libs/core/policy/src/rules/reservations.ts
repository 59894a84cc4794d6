/**
 * The deny rules that a policy's apps imply. They close the ways around an app: its upstream's port, and other apps that
 * lead to it.
 */
import { formatTarget } from '@xylem/base';
import { listNamedUpstreams, listRuleApps, withApps, withUpstreams } from './apps.ts';
import { isRestrictingRule } from './networks.ts';
import { listAllUpstreams, listUpstreams } from './routes.ts';
import { subjectKey } from './rule-index.ts';
import type { NamedApp, Policy, Rule, WebApp } from './types.ts';
import { isWildcard, resolveAppKey } from './wildcards.ts';

type Apps = ReadonlyMap<string, WebApp>;

/** Leaves room for a number within the 63 characters of a rule name. */
const MAX_NAME_STEM = 56;
const EXCLUSIVE_PREFIX = 'exclusive.';

/** Completes a parsed policy with what its apps and its rules imply for each other. */
export function resolveApps(policy: Policy): Policy {
  if (policy.apps === undefined) return policy;
  const written = policy.rules.map((rule) => withUpstreams(rule, policy.apps));
  const restricting = written.filter((rule) => rule.apps && isRestrictingRule(rule) && rule.requestable === undefined);
  const aliasDenials = listAliasDenials(policy.apps, restricting);
  const restricted = new Set([...restricting, ...aliasDenials].flatMap(listRuleApps).map(({ host }) => host));
  const apps = [...policy.apps].map(([host, app]): [string, WebApp] => [
    host,
    // Apps with options are distributed separately, and an older root proxy skips those that it cannot read.
    restricted.has(host)
      ? { options: {}, ...app, isRestricted: true }
      : { ...(isWildcard(host) && { options: {} }), ...app },
  ]);
  const derived = [...listReservations(policy.apps, restricting), ...aliasDenials];
  return { ...policy, apps: new Map(apps), rules: [...written, ...withFreeNames(derived, written)] };
}

/** Returns the targets that exclusive apps close, as `node.site:port`. */
export function listClosedUpstreams(apps: Policy['apps']): ReadonlySet<string> {
  return new Set(
    [...(apps?.values() ?? [])]
      .filter(isExclusiveApp)
      .flatMap(listUpstreams)
      .map((app) => formatTarget(app)),
  );
}

/** Whether a rule with `reservedFor` stems from an exclusive app. Agents and root proxies can tell that only by its name. */
export function isExclusiveRule(name: string): boolean {
  return name.startsWith(EXCLUSIVE_PREFIX);
}

export function isExclusiveApp(app: WebApp | undefined): boolean {
  return app?.options?.exclusive === 'true';
}

/** Closes the upstreams of exclusive apps to everyone, and those of restricted apps to the subjects of their rules. */
function listReservations(apps: Apps, restricting: readonly Rule[]): readonly Rule[] {
  const all = [...apps].flatMap(([host, app]) => listNamedUpstreams(host, app));
  const byUpstream = Map.groupBy(all, (app) => formatTarget(app));
  const reserve = (rule: Rule, owner: NamedApp): Rule => ({
    ...rule,
    leaves: [owner.leaf],
    targets: [{ node: owner.node, ports: [owner.port] }],
    reservedFor: [owner, ...(byUpstream.get(formatTarget(owner)) ?? []).filter(({ host }) => host !== owner.host)],
  });
  const exclusive = listFirstPerUpstream(all.filter(({ host }) => isExclusiveApp(apps.get(host))));
  return [
    ...exclusive.map((app) =>
      reserve(toDenial(EXCLUSIVE_PREFIX + app.host.replace('*', 'any'), { subjects: [{ kind: 'everyone' }] }), app),
    ),
    ...restricting.flatMap((rule) =>
      listFirstPerUpstream(listRuleApps(rule)).map((app) => reserve(toDenial(`port.${rule.name}`, rule), app)),
    ),
  ];
}

function listFirstPerUpstream(apps: readonly NamedApp[]): readonly NamedApp[] {
  return [...Map.groupBy(apps, (app) => formatTarget(app)).values()].flatMap(([first]) => first ?? []);
}

/**
 * Denies each alias of a restricted app to the rule's subjects. No rule can require a second factor without granting
 * access, so that holds for `mfa` too, unless the alias has such a rule for the same subject and at least as long.
 */
function listAliasDenials(apps: Apps, restricting: readonly Rule[]): readonly Rule[] {
  const aliases = indexAliases(apps);
  const hasFactorRule = (host: string, key: string, untilMs = Infinity): boolean =>
    restricting.some(
      (rule) =>
        rule.mfaMs !== undefined &&
        (rule.untilMs ?? Infinity) >= untilMs &&
        rule.apps?.some((app) => app.host === host) === true &&
        rule.subjects.some((subject) => subject.kind === 'everyone' || subjectKey(subject) === key),
    );
  return restricting.flatMap((rule) => {
    const named = listRuleApps(rule).map(({ host }) => host);
    const others = new Set(named.flatMap((host) => aliases.get(host) ?? []).filter((host) => !named.includes(host)));
    return [...others].flatMap((host) => {
      const subjects = rule.subjects.filter(
        (each) => rule.effect === 'deny' || !hasFactorRule(host, subjectKey(each), rule.untilMs),
      );
      const denial = toDenial(`alias.${rule.name}`, { ...rule, subjects });
      return subjects.length === 0 ? [] : withApps(denial, listNamedUpstreams(host, apps.get(host)));
    });
  });
}

/**
 * Maps each app to its aliases, itself included. An alias sends the same `Host` to the same upstream. If that `Host` is
 * the app's own name, any upstream in the site counts, because nodes may lead to one server under several names.
 */
function indexAliases(apps: Apps): ReadonlyMap<string, readonly string[]> {
  const toSent = ([host, { options }]: readonly [string, WebApp]): string =>
    options?.hostHeader?.replace(/\.?(?::\d+)?$/, '') ?? host;
  const index = new Map<string, readonly string[]>();
  const upstreams = listAllUpstreams(apps);
  for (const [sent, senders] of Map.groupBy(upstreams, toSent))
    for (const [host, app] of senders) {
      const same = senders.filter(([, other]) =>
        sent === host ? other.leaf === app.leaf : formatTarget(other) === formatTarget(app),
      );
      index.set(host, [...(index.get(host) ?? []), ...same.map(([name]) => name)]);
    }
  // A wildcard that passes on the visitor's `Host` sends every name under it that has no app of its own.
  for (const [host, app] of upstreams) {
    const key = resolveAppKey(apps, toSent([host, app])) ?? host;
    const wildcard = key !== host && isWildcard(key) ? apps.get(key) : undefined;
    if (wildcard === undefined || wildcard.options?.hostHeader !== undefined) continue;
    const served = listUpstreams(wildcard);
    if (served.some(({ leaf }) => leaf === app.leaf)) index.set(key, [...(index.get(key) ?? []), host]);
    if (served.some((each) => formatTarget(each) === formatTarget(app)))
      index.set(host, [...(index.get(host) ?? []), key]);
  }
  return index;
}

function toDenial(name: string, { subjects, untilMs }: Pick<Rule, 'subjects' | 'untilMs'>): Rule {
  return { name, effect: 'deny', subjects, leaves: [], targets: [], ...(untilMs !== undefined && { untilMs }) };
}

export function withFreeNames(derived: readonly Rule[], written: readonly Rule[]): readonly Rule[] {
  const names = new Set(written.map(({ name }) => name));
  return derived.map((rule) => {
    const stem = rule.name.slice(0, MAX_NAME_STEM).replace(/[.-]+$/, '');
    let name = stem;
    for (let number = 2; names.has(name); number += 1) name = `${stem}-${number}`;
    names.add(name);
    return { ...rule, name, isDerived: true };
  });
}
