/** Rules that grant or deny a web app instead of a port, and the rules that close the upstreams of exclusive apps. */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { isRestrictingRule } from './networks.ts';
import type { NamedApp, Policy, PolicyQuery, Rule, WebApp } from './types.ts';

const NO_UPSTREAM: Target = { leaf: '', node: '', port: 0 };
/** Leaves room for a number within the 63 characters of a rule name. */
const MAX_NAME_STEM = 56;

/** The credential of a dial, as in `UserRequest` of carry.proto. */
interface DialCredential {
  readonly who?: { readonly $case: string } | undefined;
  readonly app?: string | undefined;
  readonly wantsHostKey?: boolean | undefined;
  readonly sshLogin?: object | undefined;
}

/**
 * Returns the app that a dial is for. Only a root proxy, which dials with a session, can name an app. On a dial that a
 * user signs, the user could send any bytes.
 */
export function findDialledApp({ who, app, wantsHostKey, sshLogin }: DialCredential = {}): string | undefined {
  return who?.$case === 'session' && wantsHostKey !== true && sshLogin === undefined ? app || undefined : undefined;
}

/** Whether an app rule names the queried app, and the query's target is that app's upstream. */
export function matchesApp({ apps }: Rule, query: Target & Pick<PolicyQuery, 'app'>): boolean {
  return apps?.some((app) => app.host === query.app && formatTarget(app) === formatTarget(query)) === true;
}

/** Returns the host name that was parsed as this target. A host name has the form of a target without a port. */
export function toAppHost({ node, leaf, port }: Target): string | undefined {
  return port === 0 ? `${node}.${leaf}` : undefined;
}

/** Returns the apps for which a rule decides differently than for their ports. */
export function listRuleApps({ apps, reservedFor }: Rule): readonly NamedApp[] {
  return (apps ?? reservedFor ?? []).filter(({ leaf }) => leaf !== '');
}

export function toNamedApp(host: string, { leaf, node, port }: Target = NO_UPSTREAM): NamedApp {
  return { host, leaf, node, port };
}

/** Returns a rule for exactly these apps. It grants no SSH account. */
export function withApps(rule: Rule, apps: readonly NamedApp[]): Rule {
  return { ...rule, apps, leaves: [...new Set(apps.flatMap(({ leaf }) => leaf || []))], targets: [], logins: [] };
}

/** Looks up the upstreams of the apps that an app rule names. */
export function withUpstreams(rule: Rule, upstreams: ReadonlyMap<string, Target> | undefined): Rule {
  const apps = rule.apps?.map(({ host }) => toNamedApp(host, upstreams?.get(host)));
  return apps === undefined ? rule : withApps(rule, apps);
}

/**
 * Returns the port rule that has the same effect on one app's requests, or undefined if the rule has none. Reports and
 * comparisons use it to treat an app like a port. It must never decide a dial.
 */
export function projectOntoApp(source: Rule, app: NamedApp): Rule | undefined {
  const { apps, reservedFor, ...rule } = source;
  if (apps === undefined) return reservedFor === undefined ? source : undefined;
  if (!matchesApp(source, { ...app, app: app.host })) return undefined;
  return { ...rule, leaves: [app.leaf], targets: [{ node: app.node, ports: [app.port] }] };
}

/** Completes a parsed policy with what its apps and its rules imply for each other. */
export function resolveApps(policy: Policy): Policy {
  if (policy.apps === undefined) return policy;
  const rules = policy.rules.map((rule) => withUpstreams(rule, policy.apps));
  const restricting = rules.filter((rule) => isRestrictingRule(rule) && rule.requestable === undefined);
  const restricted = new Set(restricting.flatMap(listRuleApps).map(({ host }) => host));
  const apps = [...policy.apps].map(([host, app]): [string, WebApp] => [
    host,
    // Apps with options are distributed separately, and an older root proxy skips those that it cannot read.
    restricted.has(host) ? { options: {}, ...app, isRestricted: true } : app,
  ]);
  return { ...policy, apps: new Map(apps), rules: [...rules, ...listReservations(policy)] };
}

/** Returns the targets that exclusive apps close, as `node.site:port`. */
export function listClosedUpstreams(apps: Policy['apps']): ReadonlySet<string> {
  return new Set([...(apps?.values() ?? [])].filter(isExclusiveApp).map((app) => formatTarget(app)));
}

function isExclusiveApp(app: WebApp | undefined): boolean {
  return app?.options?.exclusive === 'true';
}

/** Returns one deny rule for each upstream that an exclusive app has. */
function listReservations({ apps = new Map<string, WebApp>(), rules }: Policy): readonly Rule[] {
  const names = new Set(rules.map(({ name }) => name));
  const all = [...apps].map(([host, app]) => toNamedApp(host, app));
  return [...Map.groupBy(all, (app) => formatTarget(app)).values()].flatMap((sharing): Rule | [] => {
    const owner = sharing.find(({ host }) => isExclusiveApp(apps.get(host)));
    if (owner === undefined) return [];
    const stem = `exclusive.${owner.host}`.slice(0, MAX_NAME_STEM).replace(/[.-]+$/, '');
    let name = stem;
    for (let number = 2; names.has(name); number += 1) name = `${stem}-${number}`;
    names.add(name);
    return {
      name,
      effect: 'deny',
      subjects: [{ kind: 'everyone' }],
      leaves: [owner.leaf],
      targets: [{ node: owner.node, ports: [owner.port] }],
      reservedFor: [...new Set([owner, ...sharing])],
    };
  });
}

export const MAX_CHECKED_UPSTREAMS = 256;

/** Returns the distinct upstreams of a leaf cluster's apps, or undefined if it has no apps. */
export function listCheckedUpstreams({ apps }: Policy, leaf: string): Policy['checkedUpstreams'] {
  const upstreams = new Map<string, Pick<Target, 'node' | 'port'>>();
  for (const app of apps?.values() ?? [])
    if (app.leaf === leaf) upstreams.set(formatTarget(app), { node: app.node, port: app.port });
  return upstreams.size === 0 ? undefined : [...upstreams.values()].slice(0, MAX_CHECKED_UPSTREAMS);
}
