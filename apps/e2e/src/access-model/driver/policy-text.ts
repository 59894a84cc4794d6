/** Writes the oracle's policy as the document that an administrator would write. */
import { stringify } from 'yaml';
import type { Policy, Rule } from '../oracle/state.ts';
import type { Actions } from '../oracle/steps.ts';
import type { Place, Service } from '../oracle/world.ts';
import { SUBNET, WEB_ADDRESS } from './nodes.ts';
import type { Nodes } from './nodes.ts';

/** The user who approves requests and confirms that changes have arrived. No step refers to this user. */
export const KEEPER = 'keeper';
/** The ports of the node `canary`. The group `canary-<port>` may reach each. */
export const CANARY_PORTS = [1, 2] as const;
/** Over plain HTTP, a browser gets an app's cookie only under `localhost`. */
export const APP_HOSTS = {
  first: 'app.apps.localhost',
  second: 'published.apps.localhost',
  wildcard: '*.preview.test',
  exact: 'exact.preview.test',
  routed: 'shop.apps.test',
} as const;
const SHARE_DOMAIN = 'share.test';
const NAMES: Readonly<Record<string, string>> = {
  kubernetes: 'xylem-kubernetes',
  subnet: SUBNET,
  address: WEB_ADDRESS,
  elsewhere: '127.0.7.0/24',
};
const TIMES = { later: '2099-01-01', passed: '2020-01-01T00:00:00Z' } as const;
const SIGN_IN_TTLS = { lasting: '30d', shortened: '1m' } as const;
const MFA_AGES = { long: '30d', short: '1s' } as const;

const REQUEST_TERMS = { approvers: [KEEPER], maxDuration: '24h' };

export interface PolicyContext {
  readonly nodes: Nodes;
  readonly recordings: { readonly recipient: string };
  /** The port or host name of each place. */
  readonly places: Readonly<Record<Place, string>>;
}

/** @param expiring Overrides the `until` of one rule. */
export function formatPolicy(
  policy: Policy,
  context: PolicyContext,
  expiring?: { readonly rule: string; readonly at: Date },
): string {
  const { rules, groups, admins = [], auditors, requireMfa, cutOpenConnections, recordings, sharing } = policy;
  const canaries = CANARY_PORTS.map((port) => ({
    name: `canary-${port}`,
    allow: [`group:canary-${port}`],
    sites: ['*'],
    nodes: [`canary:${port}`],
  }));
  const written = rules.map((rule) => ({
    ...formatRule(rule, context),
    ...(rule.name === expiring?.rule && { until: expiring.at.toISOString() }),
  }));
  const document = {
    ...{ groups, auditors, requireMfa, cutOpenConnections },
    // An administrator can revoke an approval even after its rule has been removed.
    admins: [...admins, KEEPER],
    apps: formatApps(policy, context),
    sharing: sharing && [{ allow: sharing.subjects, domain: SHARE_DOMAIN, ways: sharing.ways }],
    recordings: recordings && { recipients: [context.recordings.recipient] },
    rules: [...written, ...canaries],
  };
  return stringify(document, { aliasDuplicateObjects: false });
}

function formatApps(policy: Policy, { nodes }: PolicyContext): object | undefined {
  const { apps, appSite, secondApp, plainHeaders, wildcard, routedApp } = policy;
  if ((apps ?? secondApp ?? wildcard ?? routedApp) === undefined) return undefined;
  const [berlin, tokyo] = [nodes.locate('web:http').text, nodes.locate('app:http').text];
  const routes = Object.entries(routedApp?.routes ?? {}).map(
    ([prefix, to]) => [prefix, nodes.locate(to).text] as const,
  );
  return {
    [APP_HOSTS.first]: apps && {
      upstream: appSite === 'tokyo' ? tokyo : berlin,
      signInTtl: typeof apps === 'string' ? SIGN_IN_TTLS[apps] : undefined,
      exclusive: false,
      plainIdentityHeaders: plainHeaders,
    },
    [APP_HOSTS.second]: secondApp && { upstream: berlin, exclusive: secondApp === 'exclusive' },
    [APP_HOSTS.wildcard]: wildcard && { upstream: berlin, exclusive: false },
    [APP_HOSTS.exact]: wildcard === 'with an exact app' ? { upstream: tokyo, exclusive: false } : undefined,
    [APP_HOSTS.routed]: routedApp && {
      upstream: berlin,
      routes: routes.length === 0 ? undefined : Object.fromEntries(routes),
      exclusive: routedApp.isExclusive === true,
    },
  };
}

export function formatEdit(edit: Actions['editPolicy'], { nodes }: PolicyContext): object {
  if ('role' in edit) return { role: edit };
  if ('revoke' in edit) return { revoke: { subject: edit.subject, rule: edit.revoke } };
  const { name, subjects, leaves, logins, labels = {}, until, mfa } = edit.grant;
  const grant = {
    ...{ name, subject: subjects[0], sites: leaves, logins, record: edit.isRecorded },
    nodes: edit.grant.nodes?.map((entry) => formatEntry(entry, (service) => nodes.nodePort(service))),
    labels: Object.entries(labels).map(([key, value]) => `${key}=${value}`),
    until: until && TIMES[until],
    mfa: mfa && MFA_AGES[mfa],
  };
  return edit.grant.requestable ? { grantOnRequest: { grant, ...REQUEST_TERMS } } : { grant };
}

function formatRule(rule: Rule, { nodes, places }: PolicyContext): object {
  const { effect, subjects, leaves, until, mfa, publish, requestable, ...rest } = rule;
  return {
    ...rest,
    [effect]: subjects,
    // Both names of the key occur in most policies.
    [effect === 'allow' ? 'sites' : 'leaves']: leaves,
    nodes: rule.nodes?.map((entry) => formatEntry(entry, (service) => nodes.nodePort(service))),
    networks: rule.networks?.map((entry) => formatEntry(entry, (service) => nodes.realPort(service))),
    apps: rule.apps?.map((app) => APP_HOSTS[app]),
    publish: publish && Object.values(places),
    until: until && TIMES[until],
    mfa: mfa && MFA_AGES[mfa],
    requestable: requestable && REQUEST_TERMS,
  };
}

function formatEntry(entry: string, portOf: (service: Service) => number): string {
  const [name = '', services] = entry.split(':');
  const ports = services
    ?.split(',')
    .map((service) => `${portOf(service as Service)}${service === 'udp' ? '/udp' : ''}`);
  return `${NAMES[name] ?? name}${ports === undefined ? '' : `:${ports.join()}`}`;
}
