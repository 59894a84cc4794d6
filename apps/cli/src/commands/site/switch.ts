/** `xylem site close` and `xylem site open`. */
import { unlinkSync } from 'node:fs';
import { dirname } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { DEFAULT_AGENT_OPS } from '@xylem/agent/owner/report';
import { findSwitchFile, isOpen, readSwitch } from '@xylem/agent/owner/switch';
import type { Opening, SiteSwitch, SwitchSettings } from '@xylem/agent/owner/switch';
import { errorMessage, matchesNetworkPattern } from '@xylem/base';
import { isMissingFile } from '@xylem/platform/read-text';
import { syncDirectory } from '@xylem/platform';
import { readServiceSetting } from '@xylem/client/admin/admin-route';
import { findServiceInput, readOverride } from '@xylem/client/host/container';
import { agentConfigFile, findAgentDirectory, findContainerAgent } from '@xylem/client/host/installations';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { setAgentKey, writeSwitch } from '../../shared/host/site-files.ts';
import type { AgentLocation } from '../../shared/host/site-files.ts';
import { findSite, printState, readDuration, readNodeName } from './state.ts';
import type { SiteFlags } from './state.ts';
import { enforceUnsaved, readUnsaved, releaseUnsaved } from '../../shared/host/site-unsaved.ts';

export interface OpenFlags extends SiteFlags {
  readonly for?: string;
}

export async function closeSite(node: string | undefined, flags: SiteFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags).catch((error: unknown) => closeDespite(error, flags, terminal));
  await restrict(directory, config, node === undefined ? [] : (await selectNode(node, config)).others, terminal);
  await printState(flags, terminal);
}

/**
 * Closes the site even though the agent's configuration file is invalid. A running agent ignores an invalid file and
 * keeps serving.
 */
async function closeDespite(cause: unknown, flags: SiteFlags, terminal: Terminal): Promise<never> {
  const directory = findAgentDirectory(flags.dir);
  const file = agentConfigFile(directory);
  const read = (...path: string[]): string | undefined =>
    readOverride(findServiceInput('leaf-agent', file), path) ?? readServiceSetting(file, path);
  const settings = { switchDir: read('switchDir'), identity: { dir: read('identity', 'dir') ?? directory } };
  const agent = { ops: { listen: read('ops', 'listen') ?? DEFAULT_AGENT_OPS }, tls: { key: read('tls', 'key') } };
  const outcome =
    (await storeSwitch({ ...settings, ...agent }, [], terminal)) === 'unsaved'
      ? 'the whole site is closed, but that will not outlast a restart of the agent'
      : `wrote ${findSwitchFile(settings)}, which closes the whole site, but cannot confirm that`;
  throw new CommandError(STATUS.usage, `${outcome}; fix this, and close it again:\n${errorMessage(cause)}`, { cause });
}

export async function openSite(node: string | undefined, flags: OpenFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  const until =
    flags.for === undefined ? undefined : new Date(Date.now() + readDuration('--for', flags.for)).toISOString();
  if (node !== undefined) {
    const { name, others } = await selectNode(node, config);
    await restrict(directory, config, [...others, { node: name, until }], terminal);
  } else if (until === undefined) {
    removeSwitch(findSwitchFile(config));
    await releaseClosure(config);
    if (config.switchDir === config.identity.dir) markConfig(directory, undefined, terminal);
  } else {
    const nodes = (await readEnforcedSwitch(config)).open.filter((each) => each.node !== undefined);
    await restrict(directory, config, [{ until }, ...nodes], terminal);
  }
  await printState(flags, terminal);
}

/** Resolves a node or network host. Returns its name, and the `xylem site open` entries of all other nodes. */
async function selectNode(
  text: string,
  config: AgentConfig,
): Promise<{ readonly name: string; readonly others: readonly Opening[] }> {
  const current = await readEnforcedSwitch(config);
  if (isOpen(current)) {
    const remedy = 'to choose nodes, run xylem site close, and then xylem site open NODE for each';
    throw new CommandError(STATUS.usage, `the whole site is open; ${remedy}`);
  }
  const patterns = config.networks.flatMap(({ subnets, dnsSuffixes }) => [...subnets, ...dnsSuffixes]);
  const isKnown = (host: string): boolean =>
    isOpen(current, host) || patterns.some((pattern) => matchesNetworkPattern(pattern, host));
  const name = readNodeName(text, config, isKnown);
  return { name, others: current.open.filter(({ node }) => node !== name) };
}

async function readEnforcedSwitch(config: AgentConfig): Promise<SiteSwitch> {
  return (await readUnsaved(config)).isClosed ? { open: [] } : readSwitch(findSwitchFile(config));
}

async function restrict(
  directory: string,
  config: AgentConfig,
  open: readonly Opening[],
  terminal: Terminal,
): Promise<void> {
  if (config.switchDir === undefined) markConfig(directory, config.identity.dir, terminal);
  const outcome = await storeSwitch(config, open, terminal);
  if (outcome !== 'unsaved') await releaseClosure(config);
  if (outcome === 'stored' || open.length === 0) return;
  const effect = `the whole site is closed${outcome === 'unsaved' ? ' until the agent restarts' : ''}`;
  throw new CommandError(
    STATUS.failed,
    `cannot write ${findSwitchFile(config)}, which records the open parts of the site, so ${effect}; check that the disk is writable and has free space`,
  );
}

/**
 * Writes the switch file. If the openings cannot be written, closes the whole site instead: with an empty file
 * (`empty`) or, failing that, only in the running agent's memory (`unsaved`).
 */
async function storeSwitch(
  settings: SwitchSettings & AgentLocation,
  open: readonly Opening[],
  terminal: Terminal,
): Promise<'stored' | 'empty' | 'unsaved'> {
  // Ignore SIGHUP, because closing the site may end the SSH session that runs this command.
  process.on('SIGHUP', () => undefined);
  try {
    const isComplete = writeSwitch(settings, open);
    syncDirectory(dirname(findSwitchFile(settings)));
    return isComplete ? 'stored' : 'empty';
  } catch (error) {
    await enforceUnsaved(settings, error, () => ({ isClosed: true }));
    terminal.note(`xylem: cannot write ${findSwitchFile(settings)}: ${errorMessage(error)}\n`);
    return 'unsaved';
  }
}

function removeSwitch(file: string): void {
  if (isMissingFile(file)) return;
  try {
    unlinkSync(file);
    syncDirectory(dirname(file));
  } catch (cause) {
    throw new CommandError(
      STATUS.failed,
      `cannot open the site: ${errorMessage(cause)}; make ${dirname(file)} writable`,
      { cause },
    );
  }
}

async function releaseClosure(config: AgentConfig): Promise<void> {
  if ((await readUnsaved(config)).isClosed) await releaseUnsaved(config, () => ({ isClosed: false }));
}

/**
 * Sets or removes `switchDir`. An agent that would ignore the switch file does not know this key, and so refuses to
 * start.
 */
function markConfig(directory: string, switchDir: string | undefined, terminal: Terminal): void {
  try {
    setAgentKey(directory, 'switchDir', switchDir);
  } catch (error) {
    // Do not warn in a container, whose configuration is normally read-only.
    if (directory === findContainerAgent()) return;
    const effect = switchDir === undefined ? 'will not start while switchDir is set' : 'would ignore the switch';
    terminal.note(`xylem: ${errorMessage(error)}; an agent that predates xylem site ${effect}\n`);
  }
}
