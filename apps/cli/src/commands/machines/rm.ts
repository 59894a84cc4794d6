/** `xylem machines rm`. */
import { escapeUnprintable, isName } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags } from '@xylem/client/options/common';
import { fetchAgents } from '../../shared/admin/admin-lists.ts';

interface RemoveSiteFlags extends JsonFlag {
  readonly yes?: boolean;
  readonly force?: boolean;
}

/** Returns what a removal would do. Rejects with a CommandError if there is nothing to remove. */
async function previewRemoval(registry: Registry, leaf: string, agent: string): Promise<admin.RemoveSiteResponse> {
  const request = { leaf, agent, checkOnly: true };
  const preview = await registry.channel.unary(AdminService.removeSite, request, registry.deadlineMs);
  const hasRemains = agent === '' && (preview.hasLabels || preview.retiresSshKeys === true);
  const { agents, tokens, siteProxies, unpublished, workloadRules } = preview;
  if ([agents, tokens, siteProxies, unpublished, workloadRules].flat().length > 0 || hasRemains) return preview;
  const all = await fetchAgents(registry, preview.remainingAgents === 0 ? undefined : leaf);
  const [problem, known] =
    preview.remainingAgents === 0
      ? [`no such site: ${leaf}`, all.map((each) => each.leaf)]
      : [`site ${leaf} has no agent ${agent}`, all.filter((each) => each.leaf === leaf).map((each) => each.agent)];
  const suggestion = formatSuggestion(preview.remainingAgents === 0 ? leaf : agent, known, 'xylem machines ls');
  const forced = `xylem machines rm ${leaf}/${agent || 'NAME'} --force`;
  throw new CommandError(STATUS.noHost, `${problem}${suggestion} (to revoke an unlisted agent, run: ${forced})`);
}

/** Formats each non-empty list on one line, after its label. */
function labelledLines(lists: readonly (readonly [string, readonly string[]])[]): string {
  return lists
    .filter(([, names]) => names.length > 0)
    .map(([label, names]) => `  ${label}: ${escapeUnprintable(names.join(', '))}\n`)
    .join('');
}

type References = Pick<admin.RemoveSiteResponse, 'rules' | 'apps' | 'published'>;

export function formatReferences({ rules, apps, published }: References): string {
  return labelledLines([
    ['policy rules', rules],
    ['web apps', apps],
    ['published ports and hosts', published],
  ]);
}

function removalJson(site: string, result: admin.RemoveSiteResponse): string {
  const { agents, tokens, remainingAgents, rules, apps, published } = result;
  const {
    retiresSshKeys = false,
    isReversible = false,
    revokedRequests,
    siteProxies,
    unpublished,
    workloadRules,
  } = result;
  const references = { rules, apps, published };
  return formatJsonOutput({
    site,
    agents,
    tokens,
    remainingAgents,
    ...references,
    retiresSshKeys,
    isReversible,
    revokedRequests,
    siteProxies,
    unpublished,
    workloadRules,
  });
}

function removalText(subject: string, result: admin.RemoveSiteResponse): string {
  const { agents, tokens, rules, apps, published, revokedRequests } = result;
  const revoked = labelledLines([
    ['revoked agents', agents],
    ['revoked site proxies', result.siteProxies],
    ['revoked join tokens', tokens],
    ['deleted workload rules', result.workloadRules],
    ['no longer published or shared', result.unpublished],
    ['revoked access requests', revokedRequests],
  ]);
  // A new machine does not inherit the publications of a site that has ended.
  const references = formatReferences({ rules, apps, published: result.retiresSshKeys === true ? [] : published });
  const remedy =
    'these references will apply to any new machine that joins under the same name; see: xylem policy get\n';
  return [
    `${subject} removed\n${revoked}`,
    references === '' ? '' : `the following still refer to it:\n${references}${remedy}`,
    agents.length === 0
      ? ''
      : 'unless the machine now runs under a new name, remove its agent there with: xylem uninstall\n',
  ].join('');
}

/** Removes a site, or only `agent` if it is given. */
export async function removeSite(
  leaf: string,
  agent: string | undefined,
  command: Command,
  terminal: Terminal,
): Promise<void> {
  const { yes, force, json } = command.opts<RemoveSiteFlags>();
  // An empty agent name, from an unset shell variable, must not select the whole site.
  const invalid = [leaf, ...(agent === undefined ? [] : [agent])].find((name) => !isName(name));
  if (invalid !== undefined)
    throw new CommandError(STATUS.usage, `invalid name ${JSON.stringify(invalid)}; see: xylem machines ls`);
  const request = { leaf, agent: agent ?? '', checkOnly: false };
  const subject = agent === undefined ? `site ${leaf}` : `agent ${agent} of site ${leaf}`;
  const flags = adminFlags(command);
  const { agents, siteProxies } =
    force === true && agent !== undefined
      ? { agents: [agent], siteProxies: [] }
      : await withRegistry(flags, (registry) => previewRemoval(registry, leaf, request.agent));
  const names = agent === undefined && agents.length > 0 ? ` (agents: ${escapeUnprintable(agents.join(', '))})` : '';
  const proxies = siteProxies.length > 0 ? `, revoke site proxy ${escapeUnprintable(siteProxies.join(', '))},` : '';
  await confirmOrCancel(`remove ${subject}${names}${proxies} and close its connections?`, yes, terminal);
  const result = await withRegistry(flags, ({ channel, deadlineMs }) =>
    channel.unary(AdminService.removeSite, request, deadlineMs),
  );
  terminal.out(json === true ? removalJson(leaf, result) : removalText(subject, result));
  if (result.isReversible === true)
    terminal.note(
      `site ${leaf} keeps its SSH CA keys, publications and share links only if the next machine to join has the name of a removed one, such as ${agent}; to end them now: xylem machines rm ${leaf}\n`,
    );
  else if (result.retiresSshKeys === true)
    terminal.note(`a new site named ${leaf} gets new SSH CA keys, and cannot log in to this site's SSH servers\n`);
  if (result.siteProxies.length > 0)
    terminal.note('a site proxy had the keys of any self-signed web certificates, so those are being replaced\n');
  if (agent === undefined || result.remainingAgents > 0) return;
  if (result.retiresSshKeys === false)
    terminal.note(`site ${leaf} has no machine left, and ends when its unused join tokens expire or are revoked\n`);
  else if (result.hasLabels)
    terminal.note(
      `site ${leaf} has no machine left, but keeps its labels; to delete them: xylem machines rm ${leaf}\n`,
    );
}
