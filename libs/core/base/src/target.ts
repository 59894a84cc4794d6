import { isName, foldHostName } from './ids.ts';
import { MAX_NETWORK_HOST_LENGTH, isNetworkDnsName, parseSubnet } from './network.ts';
import { parsePort, formatPort } from './port.ts';

/** The destination of a dial: a port on a node in a leaf cluster. */
export interface Target {
  /** A node name, or a host in a network that the leaf cluster offers (see network.ts). */
  readonly node: string;
  readonly leaf: string;
  /** Port and protocol, encoded as in port.ts. 0 selects the node's only port. */
  readonly port: number;
}

export type TargetResult =
  | { readonly ok: true; readonly target: Target }
  /** A one-line error message that quotes the invalid part, with control characters escaped. */
  | { readonly ok: false; readonly problem: string };

/** Length of the longest valid target: a host, a site name and a port. */
const MAX_LENGTH = MAX_NETWORK_HOST_LENGTH + 1 + 63 + '.:'.length + 5 + '/udp'.length;

/**
 * Parses `<node>.<leaf>:<port>` or `<node>.<leaf>`, case-insensitively. The port may have a protocol (`22/tcp`,
 * `53/udp`), and the node may be a DNS name. Rejects schemes, user names, paths, whitespace, control characters, IP
 * literals and leading zeros. A final dot is dropped, so compare the result and never the text.
 *
 * @param port `required` for HTTP CONNECT (RFC 9110, 9.3.6), which also excludes UDP; `optional` for typed input.
 */
export function parseTarget(text: string, port: 'required' | 'optional' = 'optional'): TargetResult {
  const form = port === 'required' ? '<node>.<site>:<port>' : '<node>.<site>, such as web.berlin';
  const problem = (what: string): TargetResult => ({ ok: false, problem: `${what}; write ${form}` });
  if (text.length === 0) return problem('the address is empty');
  if (text.length > MAX_LENGTH)
    return problem(`the address is too long (${text.length} characters; the limit is ${MAX_LENGTH})`);
  const stray = /[^A-Za-z0-9_.:-]/.exec(port === 'required' ? text : text.replace(/\/(?:tcp|udp)$/i, ''));
  if (stray !== null) return problem(`the address contains the invalid character ${JSON.stringify(stray[0])}`);
  const colon = text.indexOf(':');
  if (colon !== text.lastIndexOf(':'))
    return problem('the address contains more than one ":" (in an IPv6 address, replace each ":" with "-")');
  if (colon === -1 && port === 'required') return problem('the address has no port');
  const labels = foldHostName(colon === -1 ? text : text.slice(0, colon)).split('.');
  const invalid = findInvalidLabel(labels);
  if (invalid !== undefined) return problem(invalid);
  const [node, leaf = ''] = [labels.slice(0, -1).join('.'), labels.at(-1)];
  if (colon === -1) return { ok: true, target: { node, leaf, port: 0 } };
  const named = text.slice(colon + 1);
  const read = parsePort(named);
  if (read === undefined) return problem(`invalid port ${JSON.stringify(named)}: must be a number from 1 to 65535`);
  return { ok: true, target: { node, leaf, port: read } };
}

/** Like `parseTarget`, where an app may be meant. It also accepts a wildcard app, such as `*.preview.example`. */
export function parseTargetOrApp(text: string): TargetResult {
  const parsed = /^\*\.[^:.]+\.[^:]+$/.test(text) ? parseTarget(`x${text.slice(1)}`) : undefined;
  if (parsed?.ok !== true) return parseTarget(text);
  return { ok: true, target: { ...parsed.target, node: `*${parsed.target.node.slice(1)}` } };
}

/** Returns the problem with the labels of `<node>.<leaf>`, if there is one. */
function findInvalidLabel(labels: readonly string[]): string | undefined {
  const host = labels.slice(0, -1).join('.');
  const invalid = `invalid node address ${JSON.stringify(labels.join('.'))}`;
  if (parseSubnet(labels.join('.')) !== undefined)
    return `${invalid}: an IP address is written with hyphens and its site, as in ${labels.join('-')}.berlin`;
  if (labels.length > 2 && parseSubnet(host) !== undefined)
    return `${invalid}: an IP address is written with hyphens, as in ${host.replaceAll('.', '-')}.${labels.at(-1)}`;
  if (labels.length < 2 || (labels.length > 2 && (!isNetworkDnsName(host) || labels.at(-1) === ''))) return invalid;
  const index = labels.findIndex((label, at) => (labels.length === 2 || at === labels.length - 1) && !isName(label));
  if (index === -1) return undefined;
  if (index === 0 && isName(host.replaceAll('_', '-')))
    return `invalid node name "${host}": node names use "-" instead of "_", as in ${host.replaceAll('_', '-')}, and a DNS name must include its domain`;
  return `invalid ${index === 0 ? 'node' : 'site'} name ${JSON.stringify(labels[index])}: must be 1 to 63 characters of a-z, 0-9 and "-", not starting or ending with "-"`;
}

/** Formats a target, such as `dns.berlin:53/udp`. Port 0 is omitted. */
export function formatTarget({ node, leaf, port }: Target): string {
  return port === 0 ? `${node}.${leaf}` : `${node}.${leaf}:${formatPort(port)}`;
}
