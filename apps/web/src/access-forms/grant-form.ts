/** The choices of the form that gives access, and the request that it makes. */
import { formatPort } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';
import type { Site, SiteNode } from '../sites/sites.ts';
import type { Option } from '../ui/choice.tsx';

export interface GrantForm {
  readonly subject: string;
  /** A site's name, `*` for all sites, or a label such as `env=prod`. */
  readonly place: string;
  /** A node's name, or `*`. */
  readonly node: string;
  /** A port, or `*`. */
  readonly port: string;
  readonly logins: string;
  /** A date such as `2030-01-31`, or empty. */
  readonly lastDay: string;
  readonly requiresMfa: boolean;
  readonly isRecorded: boolean;
  /** Who approves requests for the access. Empty if it needs no request. */
  readonly approver: string;
  /** The longest access that a request may ask for, such as `4h`. */
  readonly maxDuration: string;
}

type OfferedSite = Pick<Site, 'name' | 'labels'> & { readonly nodes: readonly OfferedNode[] };
type OfferedNode = Pick<SiteNode, 'name' | 'ports' | 'labels' | 'networkPorts' | 'databaseProtocol'>;

const SSH_PORT = 22;
export const EMPTY_FORM: GrantForm = {
  subject: '',
  place: '',
  node: '',
  port: String(SSH_PORT),
  logins: '',
  lastDay: '',
  requiresMfa: false,
  isRecorded: false,
  approver: '',
  maxDuration: '4h',
};

export function listSubjects(
  users: readonly { readonly name: string }[],
  groups: readonly string[],
): readonly Option[] {
  return [
    ...groups.map((name): Option => [`group:${name}`, `Group ${name}`]),
    ...users.map(({ name }): Option => [`user:${name}`, `User ${name}`]),
    ['everyone', 'Everyone who can sign in'],
  ];
}

export function listPlaces(sites: readonly OfferedSite[]): readonly Option[] {
  const labels = new Set(sites.flatMap((site) => [site, ...site.nodes].flatMap((each) => each.labels ?? [])));
  return [
    ...sites.map(({ name }): Option => [name, `Site ${name}`]),
    ...[...labels].sort().map((label): Option => [label, `Label ${label}`]),
    ['*', 'Every site'],
  ];
}

/** Networks and databases need keys that the form does not have. */
function findNodes(sites: readonly OfferedSite[], place: string): readonly OfferedNode[] {
  return sites
    .flatMap(({ name, labels, nodes }) =>
      [name, ...labels, '*'].includes(place) ? nodes : nodes.filter((node) => node.labels?.includes(place)),
    )
    .filter(({ networkPorts, databaseProtocol }) => (networkPorts ?? databaseProtocol) === undefined);
}

export function listNodes(sites: readonly OfferedSite[], { place }: GrantForm): readonly Option[] {
  const names = new Set(findNodes(sites, place).map(({ name }) => name));
  return [...[...names].map((name): Option => [name, name]), ['*', 'Every node, also future ones']];
}

export function listPorts(sites: readonly OfferedSite[], { place, node }: GrantForm): readonly Option[] {
  const offered = findNodes(sites, place).flatMap(({ name, ports }) => ([name, '*'].includes(node) ? ports : []));
  const ports = [...new Set(['', '*'].includes(node) ? [SSH_PORT, ...offered] : offered)].sort((a, b) => a - b);
  return [
    ...ports.map((port): Option => [
      String(formatPort(port)),
      port === SSH_PORT ? 'SSH (port 22)' : `Port ${formatPort(port)}`,
    ]),
    ['*', 'Every port'],
  ];
}

export function toGrant({
  subject,
  place,
  node,
  port,
  logins,
  lastDay,
  requiresMfa,
  isRecorded,
}: GrantForm): admin.PolicyGrant {
  const isLabel = place.includes('=');
  // A date input accepts a year of six digits.
  if (!/^(?:\d{4}-\d\d-\d\d)?$/.test(lastDay)) throw new Error(`The last day ${lastDay} needs a year of four digits.`);
  return {
    subject,
    sites: isLabel ? [] : [place],
    labels: isLabel ? [place] : [],
    nodes: [port === '*' ? node : `${node}:${port}`],
    logins: logins.split(/[\s,]+/).filter(Boolean),
    // The day ends in the administrator's time zone, whereas the policy reads a plain date as UTC.
    until: lastDay && new Date(`${lastDay}T23:59:59`).toISOString().replace('.000', ''),
    mfa: requiresMfa ? '1h' : '',
    record: isRecorded,
    name: '',
  };
}
