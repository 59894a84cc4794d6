/** Rules that grant or deny a web app instead of a port. */
import { formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { CheckedUpstream, NamedApp, Policy, PolicyQuery, Rule, WebApp } from './types.ts';
import { decodeAppName, listAllUpstreams, listNamedRoutes } from './routes.ts';
import { toSampleHost } from './wildcards.ts';

const NO_UPSTREAM: Target = { leaf: '', node: '', port: 0 };

/** The credential of a dial, as in `UserRequest` of carry.proto. */
interface DialCredential {
  readonly who?: { readonly $case: string } | undefined;
  readonly app?: string | undefined;
  readonly wantsHostKey?: boolean | undefined;
  readonly sshLogin?: object | undefined;
}

/**
 * Returns the key of the app that a dial is for. Only a root proxy, which dials with a session, can name an app. On a dial that a
 * user signs, the user could send any bytes.
 */
export function findDialledApp({ who, app, wantsHostKey, sshLogin }: DialCredential = {}): string | undefined {
  return who?.$case === 'session' && wantsHostKey !== true && sshLogin === undefined && app
    ? decodeAppName(app)
    : undefined;
}

/** Whether an app rule names the queried app, and the query's target is that app's upstream. */
export function matchesApp({ apps }: Rule, query: Target & Pick<PolicyQuery, 'app'>): boolean {
  return apps?.some((app) => app.host === query.app && formatTarget(app) === formatTarget(query)) === true;
}

/** Returns the host name or wildcard that was parsed as this target. A host name has the form of a target without a port. */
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

/** Returns an entry for the app's own upstream, and one for each further upstream of its routes. */
export function listNamedUpstreams(host: string, app: WebApp | undefined): readonly NamedApp[] {
  return [toNamedApp(host, app), ...listNamedRoutes(host, app)];
}

/** Looks up the upstreams of the apps that an app rule names. */
export function withUpstreams(rule: Rule, all: Policy['apps']): Rule {
  const apps = rule.apps?.flatMap(({ host }) => listNamedUpstreams(host, all?.get(host)));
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

/** Returns the name to send in the TLS handshake with an app's HTTPS upstream. */
export function selectServerName({ node, leaf, options = {} }: WebApp, host: string): string {
  const headerName = options.hostHeader?.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  // Prefer the Host header's name, because servers such as Apache reject a request whose Host differs from the SNI
  // name. Without `serverName` or `hostHeader`, CA verification expects the certificate to name the node.
  return options.serverName ?? headerName ?? (options.trust?.kind === 'ca' ? `${node}.${leaf}` : host);
}

export const MAX_CHECKED_UPSTREAMS = 256;

/** Returns the distinct upstreams of a leaf cluster's apps, or undefined if it has no apps. */
export function listCheckedUpstreams({ apps }: Policy, leaf: string): Policy['checkedUpstreams'] {
  const upstreams = new Map<string, CheckedUpstream>();
  for (const [host, app] of listAllUpstreams(apps)) {
    if (app.leaf !== leaf) continue;
    const tls = app.options?.trust && { serverName: selectServerName(app, toSampleHost(host)) };
    upstreams.set(formatTarget(app), { node: app.node, port: app.port, ...tls });
  }
  return upstreams.size === 0 ? undefined : [...upstreams.values()].slice(0, MAX_CHECKED_UPSTREAMS);
}
