import type { Command } from 'commander';
import { replacesNodesAtStart } from '@xylem/client/host/container';
import {
  addAgentCommand,
  agentConfigFile,
  assertConfigEditable,
  findAgentDirectory,
  readAgentConfig,
} from '@xylem/client/host/installations';
import { updateSocketGrants } from '@xylem/client/host/node-access';
import {
  addNodeEntry,
  assertNotDatabases,
  editNodeList,
  readDatabaseNodes,
  readNodeList,
  removeNodeEntry,
} from '@xylem/client/host/node-list-file';
import type { NodeListText } from '@xylem/client/host/node-list-file';
import { readNodes } from '@xylem/client/host/nodes';
import type { NodeEntry } from '@xylem/client/host/nodes';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup } from '@xylem/client/options/common';
import type { HostHooks } from '@xylem/client/host/host-hooks';
import { summarizeNodes, formatNodeTable } from '../../shared/output/node-table.ts';

interface NodesFlags extends JsonFlag {
  readonly dir?: string;
}

interface NodeEdit {
  readonly added: readonly NodeEntry[];
  readonly apply: (list: NodeListText) => NodeListText;
}

const TEMPORARY_CHANGE =
  "warning: this change lasts only until the container restarts, because --node in the container's command then replaces all nodes; to keep the change, make it in that command too, or remove every --node from the command\n";

async function printNodes(directory: string, json: boolean | undefined, terminal: Terminal): Promise<void> {
  const config = await readAgentConfig(directory);
  const nodes = summarizeNodes(config);
  terminal.out(json === true ? formatJsonOutput({ site: config.leaf, nodes }) : formatNodeTable(config.leaf, nodes));
  if (json !== true && (config.discover.docker.enabled || config.discover.kubernetes.enabled))
    terminal.note('discovered nodes are not listed here; to see them, run xylem ls as a user, or open the web UI\n');
}

/** Validates and saves a change, then prints the resulting nodes. The running agent reloads the file by itself. */
async function changeNodes(
  { added, apply }: NodeEdit,
  { dir, json }: NodesFlags,
  terminal: Terminal,
  hooks: readonly HostHooks[],
): Promise<void> {
  const note = (text: string): void => terminal.note(text);
  const directory = findAgentDirectory(dir);
  assertConfigEditable(directory, 'nodes');
  const file = agentConfigFile(directory);
  const config = await readAgentConfig(directory);
  const before = readNodeList(file);
  const after = apply(before);
  const { checkNodes } = await import('@xylem/agent/config');
  const problems = checkNodes(after.nodes, config.ops.listen);
  if (problems.length > 0) throw new CommandError(STATUS.usage, `invalid nodes: ${problems.join('\n')}`);
  const databases = readDatabaseNodes(file);
  assertNotDatabases(added, databases);
  const change = { directory, leaf: config.leaf, before: before.nodes, after: after.nodes, added };
  const undoSteps = [];
  try {
    // Run the hooks before saving, because they may contact the root cluster and are the most likely step to fail.
    for (const { beforeNodeChange } of hooks) undoSteps.push(await beforeNodeChange?.(change, note));
    if (after.text !== before.text) editNodeList(file, apply);
  } catch (error) {
    for (const undo of undoSteps) await undo?.();
    throw error;
  }
  if (after.text === before.text) note(`${file} is unchanged\n`);
  else if (replacesNodesAtStart()) note(TEMPORARY_CHANGE);
  else note(`saved ${file}; if the agent is running, it applies the change immediately\n`);
  await updateSocketGrants({ ...change, after: [...after.nodes, ...databases] }, note);
  await printNodes(directory, json, terminal);
}

const NODES_EXAMPLES = `
Examples:
  xylem nodes add db=10.0.0.5:5432             expose db.<site>:5432
  xylem nodes add web:80=127.0.0.1:8080        expose local port 8080 as port 80 of node web
  xylem nodes add docker=unix:/run/docker.sock
  xylem nodes rm web:80                        remove one port
  xylem nodes rm db                            remove a node`;

export function addNodesCommand(program: Command, terminal: Terminal, hooks: readonly HostHooks[]): void {
  const group = addCommandGroup(program, 'nodes', "list and change the nodes of this machine's agent");
  group.addHelpText('after', NODES_EXAMPLES);
  const command = (usage: string, description: string): Command => addAgentCommand(group, usage, description);
  command('ls', "list the agent's nodes with their ports and addresses").action(({ dir, json }: NodesFlags) =>
    printNodes(findAgentDirectory(dir), json, terminal),
  );
  command('add <name[:port]=address...>', 'expose services as nodes, or add ports to existing nodes').action(
    (texts: readonly string[], flags: NodesFlags) => {
      const added = readNodes(texts, 'node');
      return changeNodes({ added, apply: (list) => added.reduce(addNodeEntry, list) }, flags, terminal, hooks);
    },
  );
  command('rm <name[:port]...>', 'remove nodes, or single ports of nodes').action(
    (targets: readonly string[], flags: NodesFlags) =>
      changeNodes({ added: [], apply: (list) => targets.reduce(removeNodeEntry, list) }, flags, terminal, hooks),
  );
}
