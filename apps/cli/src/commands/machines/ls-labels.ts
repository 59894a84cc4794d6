/** `xylem machines ls --all-labels`, and `xylem labels`, a hidden spelling of that and of `xylem machines label`. */
import { formatColumns } from '@xylem/status';
import {
  formatLabels,
  getNodeLabels,
  matchesLabelSelector,
  parseLabelSelector,
  parseLabels,
} from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';
import { parseLabelTarget, withLabelUpdateOptions, updateLabels, parseLabelKeys } from './label.ts';
import { findOnlySite } from './selection.ts';

interface ListLabelsFlags extends JsonFlag {
  readonly label?: readonly string[];
}

function labelsText(sites: readonly SiteLabels[]): string {
  const rows = sites.flatMap(({ leaf, labels, nodes }) =>
    [['*', labels] as const, ...nodes].map(([node, own]) => [leaf, node, formatLabels(own).join(',')]),
  );
  const labelled = rows.filter(([, , labels]) => labels !== '');
  if (labelled.length === 0) return 'no labels found; add one: xylem machines label SITE env=prod\n';
  return `${formatColumns([['SITE', 'NODE', 'LABELS'], ...labelled]).join('\n')}\n`;
}

/** @param wanted The sites to list. An empty list selects all. */
export async function listLabels(wanted: readonly string[], command: Command, terminal: Terminal): Promise<void> {
  const { label = [], json } = command.opts<ListLabelsFlags>();
  const selector = readLabelInput(() => parseLabelSelector(label));
  const all = await withRegistry(adminFlags(command), (registry) => fetchSiteLabels(registry, findOnlySite(wanted)));
  const sites = [...all.values()].flatMap((site) => {
    if (wanted.length > 0 && !wanted.includes(site.leaf)) return [];
    const nodes = new Map(
      [...site.nodes].filter(([node]) => matchesLabelSelector(selector, getNodeLabels(site, node))),
    );
    return nodes.size > 0 || matchesLabelSelector(selector, site.labels) ? [{ ...site, nodes }] : [];
  });
  if (json !== true) return terminal.out(labelsText(sites));
  const rows = sites.map(({ leaf, labels, nodes }) => ({
    name: leaf,
    labels,
    nodes: [...nodes].map(([name, own]) => ({ name, labels: own })),
  }));
  terminal.out(formatJsonOutput({ sites: rows }));
}

export function addLabelsCommands(labels: Command, terminal: Terminal): void {
  withAdminOptions(labels.command('ls [site]'))
    .description('list the labels of sites and nodes')
    .option('--label <selector>', 'list only what has this label, such as env=prod (repeatable)', append)
    .option(...JSON_OPTION)
    .action((site: string | undefined, _: unknown, self: Command) =>
      listLabels(site === undefined ? [] : [site], self, terminal),
    );
  withLabelUpdateOptions(labels.command('set <site-or-node> <key=value...>'))
    .description('add or change labels of a site, such as berlin, or of a node, such as web.berlin')
    .action((target: string, pairs: readonly string[], _: unknown, self: Command) => {
      const set = formatLabels(readLabelInput(() => parseLabels(pairs)));
      return updateLabels({ ...parseLabelTarget(target), set, remove: [] }, self, terminal);
    });
  withLabelUpdateOptions(labels.command('rm <site-or-node> <key...>'))
    .description('remove labels from a site or node')
    .action((target: string, keys: readonly string[], _: unknown, self: Command) => {
      const remove = parseLabelKeys(keys);
      return updateLabels({ ...parseLabelTarget(target), set: [], remove }, self, terminal);
    });
}
