/** `xylem machines replace` and `rename`, which prepare the join that gives a machine new hardware or a new name. */
import { escapeUnprintable } from '@xylem/base';
import { matchesPattern } from '@xylem/policy';
import { emptySiteLabels, formatLabels, getLabel } from '@xylem/policy/labels';
import type { SiteLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { fetchSiteAgents, fetchIdentities } from '../../shared/admin/admin-lists.ts';
import { findMachine, identityOf, parseMachineName, unknownMachineError } from './names.ts';
import type { MachineName } from './names.ts';
import { fetchAccessState } from '../../shared/admin/preview.ts';
import { addToken, tokenRequest } from '../../shared/admin/add-token.ts';
import { formatReferences } from './rm.ts';
import { findOnlySite, formatAgentName } from './selection.ts';

interface ReplaceFlags extends JsonFlag {
  readonly ttl: string;
  readonly force?: boolean;
}

/** Returns the updates that copy missing labels from `from` to `to`, and the keys whose values conflict. */
function compareLabels(
  from: SiteLabels,
  to: SiteLabels,
): { readonly updates: readonly admin.UpdateLabelsRequest[]; readonly conflicts: readonly string[] } {
  const conflicts: string[] = [];
  const updates = [['', from.labels] as const, ...from.nodes].flatMap(([node, labels]) => {
    const present = node === '' ? to.labels : (to.nodes.get(node) ?? {});
    const pairs = Object.entries(labels);
    conflicts.push(...pairs.filter(([key, value]) => (getLabel(present, key) ?? value) !== value).map(([key]) => key));
    const set = formatLabels(Object.fromEntries(pairs.filter(([key]) => getLabel(present, key) === undefined)));
    return set.length === 0 ? [] : { leaf: to.leaf, node, set, remove: [] };
  });
  return { updates, conflicts };
}

/**
 * Returns the label updates for the new site. Without `force`, rejects if different rules would apply to the new site,
 * because that could lift a deny rule or lock users out.
 */
async function checkNewSite(
  registry: Registry,
  { from, to, isInUse, force }: { from: string; to: string; isInUse: boolean; force: boolean },
  terminal: Terminal,
): Promise<readonly admin.UpdateLabelsRequest[]> {
  const { policy, isUnreadable } = await fetchAccessState(registry);
  const labelsOf = (leaf: string): SiteLabels => policy.siteLabels?.get(leaf) ?? emptySiteLabels(leaf);
  const { updates, conflicts } = compareLabels(labelsOf(from), labelsOf(to));
  const problems = policy.rules.flatMap(({ name, effect, leaves, apps, reservedFor }) => {
    // An app rule follows its app.
    if (apps !== undefined) return [];
    const covered = [from, to].filter((leaf) => leaves.some((pattern) => matchesPattern(pattern, leaf)));
    if (reservedFor !== undefined && covered.length === 1)
      return `the port of the app ${reservedFor[0]?.host} is closed only in ${covered.join()}; change its upstream too`;
    return covered.length === 1
      ? `the ${effect} rule ${name} covers only ${covered.join()}; list both sites in it`
      : [];
  });
  if (isUnreadable) problems.push('this release cannot read the policy; upgrade xylem');
  const hasMore = compareLabels(labelsOf(to), labelsOf(from)).updates.length > 0;
  if (hasMore || conflicts.length > 0 || (isInUse && updates.length > 0))
    problems.push(
      `site ${to} already exists, and its labels differ from those of ${from}; compare them with: xylem machines ls --all-labels`,
    );
  const list = problems.map((problem) => `  ${escapeUnprintable(problem)}\n`).join('');
  const summary = `the new name changes who may reach the machine:\n${list}`;
  if (list !== '' && !force)
    throw new CommandError(STATUS.failed, `${summary}nothing was changed; if that is intended, add --force`);
  if (list !== '') terminal.note(`warning: ${summary}`);
  // Do not copy labels to a site that is in use, because they would change access to its other machines.
  return isInUse ? [] : updates;
}

async function returnsUnattended(registry: Registry, machine: MachineName): Promise<boolean> {
  const identities = await fetchIdentities(registry, machine.leaf);
  return identities.find(({ identity }) => identity === identityOf(machine))?.unattendedReturn === true;
}

async function prepareJoin(
  registry: Registry,
  [given = '', wanted]: readonly string[],
  { ttl, force = false, json }: ReplaceFlags,
  terminal: Terminal,
): Promise<void> {
  const agents = await fetchSiteAgents(registry, findOnlySite([given, wanted ?? given]));
  const old = findMachine(agents, parseMachineName(given));
  if (old === undefined) throw unknownMachineError(agents, parseMachineName(given));
  const { leaf, agent = old.agent } = parseMachineName(wanted ?? given);
  const [from, to] = [formatAgentName(old), formatAgentName({ leaf, agent })];
  if (from === to && wanted !== undefined) {
    const remedy = `choose another, or for new hardware run: xylem machines replace ${from}`;
    throw new CommandError(STATUS.usage, `${from} already has this name; ${remedy}`);
  }
  if (from !== to && findMachine(agents, { leaf, agent }) !== undefined)
    throw new CommandError(STATUS.usage, `machine ${to} exists; choose another name, or run: xylem machines rm ${to}`);
  // Copy the setting only for a rename. If the name stays the same, the registry preserves the setting at the join.
  const unattendedReturn = from !== to && (await returnsUnattended(registry, old));
  const request = tokenRequest({ role: 'agent', leaf, name: agent, ttl, unattendedReturn });
  const preview = { leaf: old.leaf, agent: '', checkOnly: true };
  const { rules, apps, published } = await registry.channel.unary(
    AdminService.removeSite,
    preview,
    registry.deadlineMs,
  );
  const references = formatReferences({ rules, apps, published });
  const effect = leaf === old.leaf ? 'need no change' : `do not follow the machine to ${leaf}`;
  if (references !== '') terminal.note(`the following refer to site ${old.leaf}, and ${effect}:\n${references}`);
  const change = { from: old.leaf, to: leaf, isInUse: agents.some((each) => each.leaf === leaf), force };
  const updates = leaf === old.leaf ? [] : await checkNewSite(registry, change, terminal);
  // Create the token first, so that no label is changed if the registry rejects the token's lifetime.
  const { token, fingerprint, expiresAtMs } = await addToken(registry, {
    ...request,
    ...(from !== to && { renamedFrom: identityOf(old) }),
  });
  for (const update of updates) await registry.channel.unary(AdminService.updateLabels, update, registry.deadlineMs);
  if (updates.length > 0) terminal.note(`copied the labels of ${old.leaf} to ${leaf}\n`);
  if (leaf !== old.leaf)
    terminal.note(`first give each SSH server that was set up by hand its new key: xylem ssh-authority NODE.${leaf}\n`);
  const expiresAt = new Date(expiresAtMs).toISOString();
  const result = { from, to, token, fingerprint, expiresAt, rules, apps, published };
  terminal.out(json === true ? formatJsonOutput(result) : `${token}\n`);
  const join = `sudo xylem join --name ${agent} --keep-setup --yes`;
  terminal.note(
    from === to
      ? `copy the agent's setup to the new machine (see docs/operate/replace.md), and before ${expiresAt} pipe the token to this command on that machine: ${join}\nadd --ssh to set up the new machine's SSH server; joining disconnects the old machine\n`
      : `before ${expiresAt}, pipe the token to this command on the machine: ${join}\nif xylem on that machine does not support --keep-setup, install this release first; a join by 0.5 or earlier can break SSH\nwhen ${to} works, run: xylem machines rm ${from}\n`,
  );
}

export function addReplaceCommands(machines: Command, terminal: Terminal): void {
  const add = (usage: string, description: string): Command => {
    const command = withAdminOptions(machines.command(usage))
      .description(description)
      .option('--ttl <lifetime>', 'lifetime of the join token; at most 24h', '1h')
      .option(...JSON_OPTION);
    return command.action(() =>
      withRegistry(adminFlags(command), (registry) => prepareJoin(registry, command.args, command.opts(), terminal)),
    );
  };
  add('replace <machine>', "print the join token that gives a machine's name to new hardware");
  add(
    'rename <machine> <site[/agent]>',
    "print the join token that renames a machine; first checks that the same policy rules apply, and copies the site's labels",
  ).option('--force', 'continue even if the new name changes which policy rules or labels apply to the machine');
}
