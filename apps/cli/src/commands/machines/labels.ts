import { isDeepStrictEqual } from 'node:util';
import { escapeUnprintable, isName, foldHostName } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import {
  changeSiteLabels,
  decodeSiteLabels,
  emptySiteLabels,
  encodeSiteLabels,
  formatLabels,
  getNodeLabels,
  matchesLabelSelector,
  parseLabelKey,
  parseLabelSelector,
  parseLabels,
} from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import { canPrompt } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { fetchSiteLabels } from '../../shared/admin/site-labels.ts';
import { fetchAccessState, previewAccess, warnIfManaged } from '../../shared/admin/preview.ts';

interface ListLabelsFlags extends JsonFlag {
  readonly label?: readonly string[];
}

interface UpdateFlags extends JsonFlag {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

/** Parses `berlin` as a site and `web.berlin` as a node. The node is empty for a site. */
export function parseLabelTarget(text: string): { readonly leaf: string; readonly node: string } {
  const names = foldHostName(text).split('.');
  const [leaf = '', node = ''] = names.toReversed();
  if (names.length <= 2 && names.every(isName)) return { leaf, node };
  throw new CommandError(
    STATUS.usage,
    `invalid site or node ${JSON.stringify(text)}; write a site, such as berlin, or a node, such as web.berlin`,
  );
}

/** Adds the options that `updateLabels` reads. */
export function withLabelUpdateOptions(command: Command): Command {
  return withAdminOptions(command)
    .option('--dry-run', 'show who would gain and lose access, and change nothing')
    .option('--yes', 'do not ask for confirmation')
    .option(...JSON_OPTION);
}

/** Prints the effect of an update without applying it, and returns a simulated registry response. */
async function previewLabels(
  registry: Registry,
  { leaf, node, set, remove }: admin.UpdateLabelsRequest,
  terminal: Terminal,
  isDryRun: boolean,
): Promise<admin.UpdateLabelsResponse & { readonly needsConfirmation: boolean }> {
  const before = await fetchAccessState(registry);
  const current = before.policy.siteLabels?.get(leaf) ?? emptySiteLabels(leaf);
  const site = readLabelInput(() => changeSiteLabels(current, { node, set: parseLabels(set), remove }));
  const response = { site: encodeSiteLabels(site), changed: !isDeepStrictEqual(site, current), warnings: [] };
  if (!response.changed) return { ...response, needsConfirmation: false };
  const siteLabels = new Map(before.policy.siteLabels).set(leaf, site);
  const isRisky = previewAccess(before, { ...before, policy: { ...before.policy, siteLabels } }, terminal, isDryRun);
  const isManaged = await warnIfManaged(registry, { kind: 'Labels', name: leaf }, terminal);
  return { ...response, needsConfirmation: isManaged || isRisky };
}

export async function updateLabels(
  request: admin.UpdateLabelsRequest,
  command: Command,
  terminal: Terminal,
): Promise<void> {
  const { leaf, node } = request;
  const { dryRun = false, yes, json } = command.opts<UpdateFlags>();
  const preview = await withRegistry(adminFlags(command), (registry) =>
    previewLabels(registry, request, terminal, dryRun),
  );
  // Ask only in interactive use, because existing scripts do not pass --yes.
  const isInteractive = json !== true && process.stdin.isTTY && canPrompt();
  if (preview.needsConfirmation && !dryRun && isInteractive) await confirmOrCancel('change the labels?', yes, terminal);
  const { site, changed, warnings } = dryRun
    ? preview
    : await withRegistry(adminFlags(command), ({ channel, deadlineMs }) =>
        channel.unary(AdminService.updateLabels, request, deadlineMs),
      );
  const labels = getNodeLabels(site === undefined ? emptySiteLabels(leaf) : decodeSiteLabels(site), node);
  for (const warning of warnings) terminal.note(`warning: ${escapeUnprintable(warning)}\n`);
  if (json === true)
    return terminal.out(formatJsonOutput({ site: leaf, node: node === '' ? null : node, labels, changed }));
  const subject = node === '' ? `site ${leaf}` : `node ${node}.${leaf}`;
  const remark = changed ? (dryRun ? ' (dry run; nothing was changed)' : '') : ' (unchanged)';
  terminal.out(`${subject}: ${formatLabels(labels).join(',') || 'no labels'}${remark}\n`);
}

/** Parses label keys. Each argument may be a comma-separated list. */
export function parseLabelKeys(texts: readonly string[]): string[] {
  return readLabelInput(() => texts.flatMap((text) => text.split(',')).map(parseLabelKey));
}

function labelsText(sites: readonly SiteLabels[]): string {
  const rows = sites.flatMap(({ leaf, labels, nodes }) =>
    [['*', labels] as const, ...nodes].map(([node, own]) => [leaf, node, formatLabels(own).join(',')]),
  );
  const labelled = rows.filter(([, , labels]) => labels !== '');
  if (labelled.length === 0) return 'no labels found; add one: xylem machines label SITE env=prod\n';
  return `${formatColumns([['SITE', 'NODE', 'LABELS'], ...labelled]).join('\n')}\n`;
}

async function listLabels(wanted: string | undefined, command: Command, terminal: Terminal): Promise<void> {
  const { label = [], json } = command.opts<ListLabelsFlags>();
  const selector = readLabelInput(() => parseLabelSelector(label));
  const all = await withRegistry(adminFlags(command), (registry) => fetchSiteLabels(registry, wanted));
  const sites = [...all.values()].flatMap((site) => {
    if (wanted !== undefined && site.leaf !== wanted) return [];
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

export function addLabelsCommand(program: Command, terminal: Terminal): void {
  const labels = addCommandGroup(
    program,
    'labels',
    'manage the trusted labels of sites and nodes, which policy rules can match',
  );
  withAdminOptions(labels.command('ls [site]'))
    .description('list the labels of sites and nodes')
    .option('--label <selector>', 'list only what has this label, such as env=prod (repeatable)', append)
    .option(...JSON_OPTION)
    .action((site: string | undefined, _: unknown, self: Command) => listLabels(site, self, terminal));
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
