/** `xylem machines label`. */
import { isDeepStrictEqual } from 'node:util';
import { isName, foldHostName } from '@xylem/base';
import {
  changeSiteLabels,
  decodeSiteLabels,
  emptySiteLabels,
  encodeSiteLabels,
  formatLabels,
  getNodeLabels,
  parseLabelKey,
  parseLabels,
} from '@xylem/policy/labels';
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
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { fetchAccessState, previewAccess, warnIfManaged } from '../../shared/admin/preview.ts';
import { fetchSiteAgents } from '../../shared/admin/admin-lists.ts';
import { findMachine, parseMachineName, unknownMachineError } from './names.ts';
import { warningLines } from '../../shared/output/warnings.ts';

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
  terminal.note(warningLines(warnings));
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

/**
 * Resolves the site or node to label. Machines have no labels of their own, so `site/agent` is accepted only if it is
 * the site's only machine.
 */
async function resolveLabelTarget(text: string, command: Command): Promise<ReturnType<typeof parseLabelTarget>> {
  if (!text.includes('/')) return parseLabelTarget(text);
  const name = parseMachineName(text);
  const { leaf } = name;
  const agents = await withRegistry(adminFlags(command), (registry) => fetchSiteAgents(registry, leaf));
  if (findMachine(agents, name) === undefined) throw unknownMachineError(agents, name);
  const { length } = agents.filter((each) => each.leaf === leaf);
  if (length === 1) return { leaf, node: '' };
  const problem = `the ${length} machines of site ${leaf} share its labels`;
  throw new CommandError(
    STATUS.usage,
    `${problem}; name the site (${leaf}) or one of its nodes (NODE.${leaf}) instead`,
  );
}

export async function labelMachine(
  text: string,
  pairs: readonly string[],
  command: Command,
  terminal: Terminal,
): Promise<void> {
  const labels = readLabelInput(() => parseLabels(pairs));
  const remove = parseLabelKeys(command.opts<{ readonly remove?: readonly string[] }>().remove ?? []);
  if (pairs.length === 0 && remove.length === 0)
    throw new CommandError(STATUS.usage, 'give labels to set, such as env=prod, or keys to remove with --remove');
  const both = remove.find((key) => Object.hasOwn(labels, key));
  if (both !== undefined)
    throw new CommandError(STATUS.usage, `cannot both set and remove ${both}; do one or the other`);
  const target = await resolveLabelTarget(text, command);
  await updateLabels({ ...target, set: formatLabels(labels), remove }, command, terminal);
}
