/** `xylem site close` and `xylem site open`. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { findSwitchFile, isOpen, readSwitch } from '@xylem/agent/owner/switch';
import type { Opening } from '@xylem/agent/owner/switch';
import { errorMessage, matchesNetworkPattern } from '@xylem/base';
import { readServiceSetting } from '@xylem/client/admin/admin-route';
import { AGENT_CONFIG_FILE, findAgentDirectory } from '@xylem/client/host/installations';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { setAgentKey, writeSwitch } from '../../host/site-files.ts';
import { findSite, printState, readDuration, readNodeName } from './state.ts';
import type { SiteFlags } from './state.ts';

export interface OpenFlags extends SiteFlags {
  readonly for?: string;
}

export async function closeSite(node: string | undefined, flags: SiteFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags).catch((error: unknown) => closeDespite(error, flags));
  restrict(directory, config, node === undefined ? [] : selectNode(node, config).others, terminal);
  await printState(flags, terminal);
}

/** A running agent ignores an invalid configuration and keeps serving, so the switch must work without a valid one. */
function closeDespite(cause: unknown, flags: SiteFlags): never {
  const directory = findAgentDirectory(flags.dir);
  const read = (...path: string[]): string | undefined => readServiceSetting(join(directory, AGENT_CONFIG_FILE), path);
  const settings = { switchDir: read('switchDir'), identity: { dir: read('identity', 'dir') ?? directory } };
  writeSwitch(settings, []);
  const outcome = `wrote ${findSwitchFile(settings)}, which closes the whole site, but cannot confirm that`;
  throw new CommandError(STATUS.usage, `${outcome}; fix this, and close it again:\n${errorMessage(cause)}`, { cause });
}

export async function openSite(node: string | undefined, flags: OpenFlags, terminal: Terminal): Promise<void> {
  const { directory, config } = await findSite(flags);
  const until =
    flags.for === undefined ? undefined : new Date(Date.now() + readDuration('--for', flags.for)).toISOString();
  if (node !== undefined) {
    const { name, others } = selectNode(node, config);
    restrict(directory, config, [...others, { node: name, until }], terminal);
  } else if (until === undefined) {
    rmSync(findSwitchFile(config), { force: true });
    if (config.switchDir === config.identity.dir) markConfig(directory, undefined, terminal);
  } else {
    const nodes = readSwitch(findSwitchFile(config)).open.filter((each) => each.node !== undefined);
    restrict(directory, config, [{ until }, ...nodes], terminal);
  }
  await printState(flags, terminal);
}

/** Returns the name of a node or of a host in a network, and the openings of the others. */
function selectNode(text: string, config: AgentConfig): { readonly name: string; readonly others: readonly Opening[] } {
  const current = readSwitch(findSwitchFile(config));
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

function restrict(directory: string, config: AgentConfig, open: readonly Opening[], terminal: Terminal): void {
  // Closing may end the session that runs this command.
  process.on('SIGHUP', () => undefined);
  if (config.switchDir === undefined) markConfig(directory, config.identity.dir, terminal);
  if (!writeSwitch(config, open))
    throw new CommandError(
      STATUS.failed,
      `cannot store openings in ${findSwitchFile(config)}, so the whole site is closed; check for free space`,
    );
}

/** An earlier release would ignore the switch. It does not know this key either, and so refuses to start. */
function markConfig(directory: string, switchDir: string | undefined, terminal: Terminal): void {
  try {
    setAgentKey(directory, 'switchDir', switchDir);
  } catch (error) {
    const effect = switchDir === undefined ? 'will not start while switchDir is set' : 'would ignore the switch';
    terminal.note(`xylem: ${errorMessage(error)}; an agent older than 0.5 ${effect}\n`);
  }
}
