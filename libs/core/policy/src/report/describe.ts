import { formatPortRange, listFirst } from '@xylem/base';
import type { PortRange } from '@xylem/base';
import { formatTargetPattern } from '../file/grammar.ts';
import { formatLabelSelector } from '../labels/selector.ts';
import { ALL_PORTS, subtractPorts } from '../rules/network-access.ts';
import type { Rule } from '../rules/types.ts';

const MAX_NAMED = 5;

/** Describes port ranges as either the allowed ports or the denied ports, whichever list is shorter. */
export function describePorts(ranges: readonly PortRange[]): { ports: string[]; deniedPorts: string[] } {
  const missing = subtractPorts(ALL_PORTS, ranges);
  return missing.length < ranges.length
    ? { ports: [], deniedPorts: missing.map(formatPortRange) }
    : { ports: ranges.map(formatPortRange), deniedPorts: [] };
}

/** Summarizes what a rule selects, such as `env=prod` or `db-* at berlin`. */
export function describeScope({ targets, leaves, labels, databaseRoles, apps }: Rule): string {
  if (apps !== undefined) return listFirst([...new Set(apps.map(({ host }) => host))], MAX_NAMED);
  const list = (names: readonly string[]): string =>
    names.includes('*') && names.length === 1 ? '' : listFirst(names, MAX_NAMED);
  const nodes = list([...new Set(targets.map(({ node }) => formatTargetPattern({ node, ports: undefined })))]);
  const sites = list(leaves);
  const selector = formatLabelSelector(labels ?? []);
  if (nodes === '' && sites === '' && selector !== '') return selector;
  return [
    nodes || (databaseRoles ? 'all database nodes' : 'all nodes'),
    sites && `at ${sites}`,
    selector && `with ${selector}`,
  ]
    .filter(Boolean)
    .join(' ');
}
