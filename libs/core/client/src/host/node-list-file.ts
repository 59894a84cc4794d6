/** Edits the `nodes` list in an agent's configuration file and leaves the rest of the file unchanged. */
import { isDeepStrictEqual } from 'node:util';
import { errorMessage, foldCase, parsePortRange } from '@xylem/base';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { parse } from 'yaml';
import { readForeignFile } from '@xylem/platform';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { formatSuggestion } from '../cluster/name-cache.ts';
import { offersMoreThanNodes } from './network-flags.ts';
import type { NetworkSettings } from './network-flags.ts';
import type { NodeEntry } from './nodes.ts';
import { editConfig } from './service-directory.ts';
import { YamlText } from '@xylem/service/yaml-text';

/** The text of a configuration file, and the nodes that it lists. */
export interface NodeListText {
  readonly text: string;
  readonly nodes: readonly NodeEntry[];
}

/** Reads a file that has already passed the agent's validation. */
export function readNodeList(file: string): NodeListText {
  return toNodeList(readForeignFile(file));
}

/** Returns the file's databases as nodes without a port number, because they need the same access to Unix sockets. */
export function readDatabaseNodes(file: string): readonly NodeEntry[] {
  const { databases } = parseConfig(readForeignFile(file) ?? '');
  return (databases ?? []).map(({ name, address }) => ({ name, ports: [{ port: 0, address }] }));
}

/** Throws a CommandError if a new node has the name of a database. */
export function assertNotDatabases(added: readonly NodeEntry[], databases: readonly NodeEntry[]): void {
  const taken = added.find((node) => databases.some(({ name }) => foldCase(name) === node.name));
  if (taken !== undefined)
    throw new CommandError(
      STATUS.usage,
      `${taken.name} is the name of a database; choose another, or see: xylem db ls`,
    );
}

function toNodeList(text = ''): NodeListText {
  return { text, nodes: parseConfig(text).nodes };
}

function parseConfig(text: string): NetworkSettings & { readonly nodes: readonly NodeEntry[] } {
  // An agent that offers networks or discovers services needs no `nodes`.
  return {
    nodes: [],
    ...(parse(removeByteOrderMarks(text), { merge: true }) as { readonly nodes?: readonly NodeEntry[] }),
  };
}

/** Adds a node, or adds its ports to the existing node of that name. Ports that are already listed are skipped. */
export function addNodeEntry(list: NodeListText, node: NodeEntry): NodeListText {
  const index = list.nodes.findIndex(({ name }) => foldCase(name) === node.name);
  if (index < 0) return applyEdit(list, [...list.nodes, node], (yaml) => yaml.append(['nodes'], node));
  return node.ports.reduce((current, port) => {
    const existing = current.nodes[index];
    if (existing === undefined || existing.ports.some((each) => isDeepStrictEqual(each, port))) return current;
    const nodes = current.nodes.with(index, { ...existing, ports: [...existing.ports, port] });
    return applyEdit(current, nodes, (yaml) => yaml.append(['nodes', index, 'ports'], port));
  }, list);
}

/** Removes a node, given as `name`, or one of its ports, given as `name:port`. Throws a CommandError if it cannot. */
export function removeNodeEntry(list: NodeListText, target: string): NodeListText {
  const [, name = '', port] = /^([^:]*)(?::(.*))?$/s.exec(foldCase(target)) ?? [];
  const names = list.nodes.map((each) => foldCase(each.name));
  const index = names.indexOf(name);
  const node = list.nodes[index];
  if (node === undefined) {
    if (parseConfig(list.text).databases?.some((each) => foldCase(each.name) === name) === true)
      throw new CommandError(STATUS.usage, `${name} is a database; run: xylem db rm ${name}`);
    const suggestion = formatSuggestion(name, names, 'xylem nodes ls');
    throw new CommandError(STATUS.noHost, `no such node: ${JSON.stringify(name)}${suggestion}`);
  }
  if (port !== undefined) {
    const at = node.ports.findIndex((each) =>
      isDeepStrictEqual(parsePortRange(String(each.port)), parsePortRange(port)),
    );
    if (at < 0) {
      const listed = node.ports.map((each) => each.port).join(', ');
      throw new CommandError(
        STATUS.noHost,
        `node ${name} has no entry for port ${JSON.stringify(port)}; it has ${listed}`,
      );
    }
    if (node.ports.length > 1) {
      const nodes = list.nodes.with(index, { ...node, ports: node.ports.toSpliced(at, 1) });
      return applyEdit(list, nodes, (yaml) => yaml.remove(['nodes', index, 'ports'], at));
    }
  }
  if (list.nodes.length === 1 && !offersMoreThanNodes(parseConfig(list.text))) {
    const remedy = 'add another node first, or remove the agent with xylem uninstall';
    throw new CommandError(
      STATUS.usage,
      `cannot remove ${name}: an agent without networks or service discovery needs at least one node; ${remedy}`,
    );
  }
  return applyEdit(list, list.nodes.toSpliced(index, 1), (yaml) => yaml.remove(['nodes'], index));
}

/** Edits the text and verifies that the agent's parser reads exactly `nodes` from the result. */
function applyEdit(
  { text }: NodeListText,
  nodes: readonly NodeEntry[],
  edit: (yaml: YamlText) => YamlText,
): NodeListText {
  try {
    const edited = edit(new YamlText(text)).text;
    if (isDeepStrictEqual(parseConfig(edited), { ...parseConfig(text), nodes })) return { text: edited, nodes };
    throw new Error('the edit would also change other entries in the file');
  } catch (error) {
    const problem = `cannot change nodes safely: ${errorMessage(error)}`;
    throw new CommandError(STATUS.failed, `${problem}; edit the configuration file by hand`, { cause: error });
  }
}

/** Applies an edit to the file as it is now, because someone may have saved it since it was read. */
export function editNodeList(file: string, edit: (list: NodeListText) => NodeListText): void {
  editConfig(file, (text) => edit(toNodeList(text)).text);
}
