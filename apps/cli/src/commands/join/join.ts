import { accessSync, constants, existsSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { findSwitchFile, isOpen, readSwitch } from '@xylem/agent/owner/switch';
import { errorMessage, isName, isProxyName } from '@xylem/base';
import { parseHostPort, formatHostPort, setClientTransport, TransportSelector } from '@xylem/net';
import type { TransportMode } from '@xylem/net';
import { ServerLocator } from '@xylem/net/server-locator';
import { deriveHostLabel, isVolatile, listListeningPorts } from '@xylem/platform';
import { httpProxyUrlFor, MAX_CONFIG_BYTES, reachableHost, readYamlDocument } from '@xylem/service';
import { EnrolmentError, isFleetSecret, joinByToken } from '@xylem/api';
import {
  KeyFileError,
  parseFullJoinToken,
  readIdentityDirectory,
  readIdentityMetadata,
  writeKeyFile,
} from '@xylem/pki';
import type { EnrolmentAddress, FullJoinToken } from '@xylem/pki';
import { IdTokenError, joinByIdToken } from '@xylem/api/workloads';
import { Option } from 'commander';
import type { Command } from 'commander';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { loadTransportSettings, stateDirectory } from '@xylem/client/profiles/config';
import { variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { withDirectoryOwnership, loopbackAddress, writeConfig } from '@xylem/client/host/service-directory';
import {
  addNetworkOptions,
  describeReplacedNetworks,
  offersMoreThanNodes,
  readNetworkFlags,
} from '@xylem/client/host/network-flags';
import type { NetworkFlags, NetworkSettings } from '@xylem/client/host/network-flags';
import { buildPortPrompt, defaultMemberName, localHostNode, readNodes, readPorts } from '@xylem/client/host/nodes';
import type { NodeEntry } from '@xylem/client/host/nodes';
import { assertNotDatabases, readDatabaseNodes } from '@xylem/client/host/node-list-file';
import { reviseSocketAccess } from '@xylem/client/host/socket-access';
import { readSocketDropIn } from '@xylem/client/host/systemd';
import type { Unit } from '@xylem/client/host/systemd';
import { BOOT_SERVICES, SYSTEMD_SERVICES } from '@xylem/client/host/boot-services';
import { append } from '@xylem/client/options/common';
import { disableProgress, withProgress } from '@xylem/client/terminal/progress';
import { promptLine, promptSecret, canPrompt, canPromptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import { shellCommand } from '@xylem/client/terminal/quoting';
import { ignoreHangup, repeatAfterHangup } from '@xylem/client/terminal/signals';
import type { Note, Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import type { HostHooks } from '@xylem/client/host/host-hooks';
import { joinAsFleetDevice } from './fleet-join.ts';
import {
  REPORT_DEADLINE_MS,
  awaitReady,
  describeReadiness,
  reportReadinessFromChild,
} from '../../shared/host/readiness.ts';
import { finishJoin, joinOrResume, saveRunningAgent } from './rejoin.ts';
import type { JoinResult } from './rejoin.ts';
import { continueAsRoot, findKeptIdentity, isSpentHere, markSpent, setNeedsRoot } from './repeated-join.ts';
import type { KeptIdentity } from './repeated-join.ts';
import { chooseRunMode } from '../../shared/host/run-mode.ts';
import type { RunMode } from '../../shared/host/run-mode.ts';
import { startService } from '../../shared/host/services.ts';
import { writeSwitch } from '../../shared/host/site-files.ts';
import { configureUpgrades, readUpgradeSignersFlag } from './join-upgrades.ts';
import type { UpgradeFlags } from './join-upgrades.ts';
import { AGENT_DESCRIPTION, assertUpdateServiceAlone, updateAgentServices } from './update-service.ts';
import { readIdTokenJoin, withWorkloadJoinOptions } from './workload-join.ts';
import type { IdTokenJoin, WorkloadJoinFlags } from './workload-join.ts';

export interface JoinFlags extends NetworkFlags, UpgradeFlags, WorkloadJoinFlags {
  /** Values of `--node`, such as `web=127.0.0.1:22`. */
  readonly node?: readonly string[];
  /** Overrides the address in the join token. */
  readonly root?: readonly string[];
  readonly transport?: TransportMode;
  readonly name?: string;
  readonly dir?: string;
  readonly yes?: boolean;
  readonly metered?: boolean;
  readonly closed?: boolean;
  readonly keepSetup?: boolean;
  readonly ifNeeded?: boolean;
  readonly updateService?: boolean;
  readonly start: boolean;
}

/** The inputs of a join, all gathered and validated before the single-use token is spent. */
interface JoinPlan {
  readonly line: FullJoinToken | IdTokenJoin | KeptIdentity;
  readonly address: EnrolmentAddress;
  readonly name: string;
  readonly directory: string;
  readonly nodes: readonly NodeEntry[];
  readonly earlierNodes: readonly NodeEntry[];
  /** The databases of the existing configuration, which a join keeps. */
  readonly databases: readonly NodeEntry[];
  readonly network: NetworkSettings;
  readonly runner: RunMode;
  /** Whether some setup is skipped that root might be able to do. */
  readonly needsRoot?: boolean;
}

type JoinHooks = NonNullable<HostHooks['join']>;

const TOKEN_AS_ARGUMENT =
  'do not pass the join token as an argument, where other users of this machine can read it; run xylem join with only its options and paste the token at the prompt';

const SERVICES = { agent: 'leaf-agent', proxy: 'root-proxy' } as const;
const DESCRIPTIONS = { agent: AGENT_DESCRIPTION, proxy: 'Xylem root proxy' } as const;
const AGENT_OPS_PORT = 9_102;
const PROXY_OPS_PORT = 9_101;
const PEER_PORT = 7_201;
/** How long the user has to cancel a join after a warning. A prompt would block a script indefinitely. */
const CANCEL_SECONDS = 10;
const READY = {
  agent: ['the agent', 'users can now reach its nodes'],
  proxy: ['the root proxy', 'agents will discover it automatically'],
  siteProxy: ['the site proxy', "now point the names of the site's apps at this machine in local DNS"],
} as const;

/** Enrols this machine in a root cluster and starts its service. Rejects with a CommandError. */
async function joinCluster(
  words: readonly string[],
  given: JoinFlags,
  hooks: readonly JoinHooks[],
  note: Note,
): Promise<void> {
  // Show the argument in the error only if it is a boolean. Any other text may be part of a secret join token.
  if (/^(?:true|false|yes|no|on|off)$/i.test(words.join()))
    throw new CommandError(
      STATUS.usage,
      `unexpected argument "${words.join()}"; options such as --metered and --ssh take no value`,
    );
  if (words.length > 0) throw new CommandError(STATUS.usage, TOKEN_AS_ARGUMENT);
  if (given.updateService === true) return updateAgentServices(given.dir, note);
  for (const { check } of hooks) check(given);
  const flags = { ...given, upgradeSignersText: readUpgradeSignersFlag(given.upgradeSigners) };
  const run = async (line: JoinPlan['line']): Promise<void> => {
    const plan = await planJoin(line, flags, note);
    const hasProblems = plan.line.role === 'agent' && (await checkAgentPlan(plan, flags, hooks, note));
    const needsRoot = hasProblems && (process.getuid?.() ?? 0) !== 0;
    await applyPlan({ ...plan, needsRoot }, flags, hooks, note).catch((error: unknown) => {
      throw toJoinError(error, join(plan.directory, 'leaf-agent.yaml'));
    });
  };
  if (flags.ifNeeded === true) return joinIfNeeded(flags, run, note);
  await run(readIdTokenJoin(flags) ?? (await readLine(note)));
}

/** Joins only with a token that is new to this directory. An agent that has joined starts whatever the token is. */
async function joinIfNeeded(
  flags: JoinFlags,
  run: (line: JoinPlan['line']) => Promise<void>,
  note: Note,
): Promise<void> {
  const directory = resolve(flags.dir ?? join(stateDirectory(), SERVICES.agent));
  const [kept, text] = [findKeptIdentity(directory), variable('XYLEM_JOIN_TOKEN')];
  const line = parseFullJoinToken(text ?? '');
  const problem = `XYLEM_JOIN_TOKEN ${text === undefined ? 'is not set' : 'is not a whole join token for an agent'}`;
  if (line?.role !== 'agent') {
    if (kept === undefined)
      throw new CommandError(STATUS.usage, `${problem}; create a token with: xylem tokens add --site NAME`);
    if (text !== undefined) note(`warning: ${problem}, so the agent keeps its identity\n`);
    return run(kept);
  }
  if (kept !== undefined && isSpentHere(directory, line.token)) return run(kept);
  await run(line).catch((error: unknown) => {
    const cause = error instanceof CommandError ? error.cause : undefined;
    if (kept === undefined || !(cause instanceof EnrolmentError && cause.final)) throw error;
    note(`warning: XYLEM_JOIN_TOKEN was refused, so the agent keeps its identity: ${cause.message}; ${cause.remedy}\n`);
    return run(kept);
  });
}

/**
 * Reports setup problems before the token is spent. Without `--keep-setup` they are only warnings, because scripts rely
 * on the join continuing. Resolves with whether there are any.
 */
async function checkAgentPlan(
  plan: JoinPlan,
  flags: JoinFlags,
  hooks: readonly JoinHooks[],
  note: Note,
): Promise<boolean> {
  if (flags.keepSetup === true && isVolatile(plan.directory)) {
    const effect = 'a reboot undoes this join, and a machine cannot return under a name that was removed';
    note(
      `warning: ${plan.directory} is kept in memory, so ${effect}; turn off the overlay file system, and join again\n`,
    );
  }
  const found = await Promise.all(hooks.map(({ findProblem }) => findProblem(plan.nodes, flags)));
  const problems = found.filter((problem) => problem !== undefined).join('; ');
  if (problems === '') return false;
  if (flags.keepSetup === true) throw new CommandError(STATUS.usage, `${problems}; the token has not been used`);
  note(`warning: ${problems}\n`);
  if (flags.yes === true || !canPrompt()) return true;
  note(`joining anyway in ${CANCEL_SECONDS} s; to keep the token for another attempt, press Ctrl-C\n`);
  await delay(CANCEL_SECONDS * 1_000);
  return true;
}

/**
 * Performs the join. If it fails after spending the token, restores the agent's service, provided that the service was
 * ready before the join.
 */
async function applyPlan(plan: JoinPlan, flags: JoinFlags, hooks: readonly JoinHooks[], note: Note): Promise<void> {
  const { directory, runner } = plan;
  const isRestart = runner === 'unit' && plan.line.role === 'agent' && BOOT_SERVICES.has(directory);
  const ops = isRestart ? readExistingConfig(join(directory, 'leaf-agent.yaml'))?.ops?.listen : undefined;
  const restore = isRestart ? await saveRunningAgent(directory, ops) : undefined;
  const earlierUnit = restore && describeUnit('agent', directory, readSocketDropIn(directory));
  let joined: JoinResult | undefined;
  const finish = async (unusedLeaf: string | undefined): Promise<void> => {
    if (unusedLeaf !== undefined)
      for (const { leaveSite } of hooks) await repeatAfterHangup(() => leaveSite(directory, unusedLeaf));
    finishJoin(directory);
  };
  if (BOOT_SERVICES.has(directory)) ignoreHangup();
  try {
    // The directory may belong to a service that an earlier join installed.
    const member = await withDirectoryOwnership(directory, async () => {
      const transport = selectTransport(plan, flags);
      joined = await withProgress(`joining at ${formatHostPort(plan.address)}`, obtainIdentity(plan, note));
      return configureMember({ ...plan, joined, transport }, flags, hooks, note);
    });
    if (runner !== 'unit') await finish(joined?.formerLeaf);
    await start({ ...member, mustBeReady: restore !== undefined }, plan, flags, note);
  } catch (cause) {
    const restoredLeaf = joined && (await restore?.());
    if (restoredLeaf === undefined || earlierUnit === undefined) throw cause;
    await repeatAfterHangup(() => BOOT_SERVICES.start(earlierUnit));
    await finish(joined?.formerLeaf && joined.facts.identity.split('/')[1]);
    const effect = `the agent was restarted with its previous configuration, in site ${restoredLeaf}`;
    throw new CommandError(STATUS.failed, `${errorMessage(cause)}; ${effect}; the next join needs a new token`, {
      cause,
    });
  }
  if (runner === 'unit') await finish(joined?.formerLeaf);
}

/** The service that the join has configured. */
interface Member {
  readonly role: 'agent' | 'proxy';
  readonly file: string;
  readonly ops: string;
  readonly isClosed: boolean;
  readonly mayBeSupervised: boolean;
  /** Whether the join fails unless the service becomes ready. */
  readonly mustBeReady?: boolean;
}

async function obtainIdentity({ line, directory, name, address }: JoinPlan, note: Note): Promise<JoinResult> {
  if ('isKept' in line) return readIdentityDirectory(directory);
  if (!('token' in line)) return joinByIdToken({ ...line.workload, name }, directory, [address]);
  const request = { directory, addresses: [address], domain: line.domain, token: line.token };
  if (isFleetSecret(line.token.secret.reveal())) return joinAsFleetDevice({ ...request, name }, note);
  if (line.role !== 'agent') return joinByToken({ ...request, as: { role: line.role, name } });
  return joinOrResume({ ...request, as: { role: line.role, name } }).catch(async (error: unknown) => {
    const isRefused = error instanceof EnrolmentError && error.final;
    const continued = isRefused ? await continueAsRoot({ ...request, name }, note) : undefined;
    if (continued === undefined) throw error;
    return continued;
  });
}

async function configureMember(
  plan: JoinPlan & { readonly joined: JoinResult; readonly transport: TransportMode | undefined },
  flags: JoinFlags,
  hooks: readonly JoinHooks[],
  note: Note,
): Promise<Member> {
  const { line, directory, nodes, joined, transport } = plan;
  const { role, domain } = line;
  const [, leaf = ''] = joined.facts.identity.split('/');
  note(
    `${'isKept' in line ? 'already ' : ''}joined ${domain} as ${joined.facts.identity.replace(/^leaf\/([^/]+)\/agent/, 'machine $1')}\n`,
  );
  const file = join(directory, `${SERVICES[role]}.yaml`);
  const before = readExistingConfig(file);
  const ops = before?.ops?.listen ?? (await loopbackAddress(role === 'agent' ? AGENT_OPS_PORT : PROXY_OPS_PORT));
  const config =
    role === 'agent' ? agentConfig(plan, joined.facts.identity) : proxyConfig(plan, before, joined.registryPort);
  const settings = {
    // Preserve keys that the operator added, except the HTTP proxy setting, which each join determines again.
    ...before,
    proxyFile: undefined,
    transport: transport === 'auto' ? undefined : transport,
    ...config,
    ...plan.network,
    ...keepDatabaseAccounts(before ?? {}, leaf, flags, note),
    ...(role === 'agent' && configureUpgrades(directory, before?.upgrade, flags)),
    ...(flags.metered === true && { metered: true }),
    ...(flags.closed === true && { switchDir: before?.switchDir ?? directory }),
    domain,
    identity: { dir: directory, ...('workload' in line && line.identityKeys) },
    ops: { listen: ops },
    log: before?.log ?? { level: 'warn' },
  };
  if (flags.closed === true) writeSwitch(settings, []);
  writeConfig(file, 'xylem join', settings);
  note(replacedText(before?.nodes ?? [], nodes, file));
  if (role === 'agent') {
    note(describeReplacedNetworks(before, plan.network, file));
    if (flags.subnet !== undefined || flags.dnsSuffix !== undefined)
      note("to let users reach this agent's subnets and DNS suffixes, list them under networks in a policy rule\n");
    for (const { configure } of hooks) {
      const keys = await repeatAfterHangup(() =>
        configure({ directory, leaf, formerLeaf: joined.formerLeaf, nodes, earlier: before }, flags, note),
      );
      if (keys !== undefined) writeConfig(file, 'xylem join', Object.assign(settings, keys), false);
    }
    setNeedsRoot(directory, plan.needsRoot === true);
    if (flags.ifNeeded === true && 'token' in line) markSpent(directory, line.token);
  }
  return {
    role,
    file,
    ops,
    mayBeSupervised: 'upgrade' in settings,
    isClosed: !isOpen(readSwitch(findSwitchFile(settings))),
  };
}

/**
 * Personal database accounts are named after the site, and they are the owners of database objects. When the site
 * changes, the accounts are kept only with `--keep-setup`, because a clone in another site must not share them.
 */
function keepDatabaseAccounts(before: EarlierConfig, leaf: string, { keepSetup }: JoinFlags, note: Note): object {
  const [databases, accountSite] = [before.databases ?? [], before.leaf ?? leaf];
  if (databases.length === 0 || accountSite === leaf) return {};
  if (keepSetup === true) return { databases: databases.map((entry) => ({ accountSite, ...entry })) };
  const remedy = `to keep their current accounts, add this key to each entry under databases: accountSite: ${accountSite}`;
  note(`warning: users get new database accounts in site ${leaf}; ${remedy}\n`);
  return {};
}

/**
 * Makes this process connect as the agent will, and returns the transport mode. A fallback to WebSocket is recorded in
 * the agent's directory, so that the agent uses that transport from the start. Root proxies always join directly.
 */
function selectTransport({ line, directory, address }: JoinPlan, { transport }: JoinFlags): TransportMode | undefined {
  if (isSiteProxy(line) && !listListeningPorts().includes(address.port)) {
    // Local DNS may already send the server's name to this machine, where nothing answers yet.
    const locator = new ServerLocator({ own: [`[::]:${address.port}`] });
    setClientTransport(new TransportSelector({ mode: 'direct', locator }));
    return undefined;
  }
  const agentFlags = {
    ...(transport && { transport }),
    config: join(directory, 'leaf-agent.yaml'),
    identityDir: directory,
  };
  const selector = line.role === 'agent' ? new TransportSelector(loadTransportSettings(agentFlags)) : undefined;
  setClientTransport(selector);
  return selector?.mode;
}

/**
 * Reads the join token from standard input. Tolerates line wrapping and a paste of the whole `echo ... | xylem join`
 * command.
 */
async function readLine(note: Note): Promise<FullJoinToken> {
  const pasted = await (canPromptSecret()
    ? promptSecret('paste the join token', note)
    : readSecretInput('-', 'join token'));
  const [text = ''] = /xylem-join\.[^|]+/.exec(pasted.reveal().replaceAll(/\s/g, '')) ?? [];
  const line = parseFullJoinToken(text);
  if (line !== undefined) return line;
  const remedy = 'copy the whole token, starting at "xylem-join.", or create a new one with xylem tokens add';
  throw new CommandError(STATUS.usage, `invalid or incomplete join token; ${remedy}`);
}

async function planJoin(line: JoinPlan['line'], flags: JoinFlags, note: Note): Promise<JoinPlan> {
  const { role } = line;
  const misplaced = (['metered', 'closed'] as const).find((flag) => role !== 'agent' && flags[flag] === true);
  if (misplaced !== undefined)
    throw new CommandError(STATUS.usage, `--${misplaced} applies only to agents, but this token is for a root proxy`);
  const direct = enrolmentAddress(line, flags.root?.[0]);
  // A site proxy cannot use an HTTP proxy, so a network that needs one must fail before the token is spent.
  const address = isSiteProxy(line) ? direct : withProxy(direct, note);
  const directory = resolve(flags.dir ?? join(stateDirectory(), SERVICES[role]));
  assertDirectoryUsable(directory, role);
  assertConfigWritable(join(directory, `${SERVICES[role]}.yaml`), flags);
  // With a fleet token, default to the host name, so that a clone does not request the original's name. A device that
  // has already joined keeps its identity regardless of the name.
  const isFleet = 'token' in line && isFleetSecret(line.token.secret.reveal());
  const name = checkMemberName(role, flags.name ?? (isFleet ? deriveHostLabel() : defaultMemberName(directory)));
  const file = join(directory, 'leaf-agent.yaml');
  if (role === 'agent') await assertExistingConfigValid(file);
  const network = role === 'agent' ? await readNetworkFlags(flags, readExistingConfig(file)) : {};
  const nodes = role === 'agent' ? await checkedNodes(await chooseNodes(file, flags, network, note)) : [];
  const earlier = role === 'agent' ? readExistingConfig(file) : null;
  const databases = earlier === null ? [] : readDatabaseNodes(file);
  assertNotDatabases(nodes, databases);
  const runner = await chooseRunMode({ directory, yes: false, ...flags }, note, BOOT_SERVICES);
  if (runner === 'unit' && 'workload' in line && line.identityKeys.githubAudience !== undefined)
    throw new CommandError(
      STATUS.usage,
      'a system service cannot request ID tokens from GitHub Actions; run the agent within the job, without --yes',
    );
  return { line, address, name, directory, nodes, earlierNodes: earlier?.nodes ?? [], databases, network, runner };
}

function enrolmentAddress({ address }: JoinPlan['line'], override: string | undefined): EnrolmentAddress {
  const chosen = override === undefined ? address : parseHostPort(override);
  if (chosen !== undefined && chosen.port > 0) return chosen;
  if (override !== undefined)
    throw new CommandError(STATUS.usage, `invalid --root ${JSON.stringify(override)}; write host:port`);
  throw new CommandError(STATUS.usage, 'the join token contains no address; add --root <load balancer>:7200');
}

/** Adds the HTTP proxy that HTTPS_PROXY and NO_PROXY select for the address, if any. */
function withProxy(address: EnrolmentAddress, note: Note): EnrolmentAddress {
  const via = proxyTo(formatHostPort(address));
  if (via !== undefined) note(`connecting through ${via.name} (from HTTPS_PROXY)\n`);
  return { ...address, via };
}

function checkMemberName(role: FullJoinToken['role'], name: string): string {
  if (role === 'proxy' ? isProxyName(name) : isName(name)) return name;
  const rule =
    'use 1 to 63 letters, digits or hyphens, starting and ending with a letter or digit; a root proxy cannot be named enrol, join or registry';
  throw new CommandError(STATUS.usage, `invalid --name ${JSON.stringify(name)}; ${rule}`);
}

/** Throws if the directory holds the identity of another kind of service, whose key the join would overwrite. */
function assertDirectoryUsable(directory: string, role: FullJoinToken['role']): void {
  const there = readIdentityMetadata(directory)?.identity;
  if (there === undefined || there.startsWith(role === 'agent' ? 'leaf/' : `${role}/`)) return;
  throw new CommandError(
    STATUS.usage,
    `${directory} holds the identity of ${there}; choose another directory with --dir`,
  );
}

function assertConfigWritable(file: string, { keepSetup }: JoinFlags): void {
  const exists = readExistingConfig(file) !== null;
  if (!exists && keepSetup === true) {
    const remedy = 'run this command as the user who joined, set --dir, or copy the setup from the old machine';
    throw new CommandError(STATUS.usage, `--keep-setup found no ${file}; ${remedy}; the token has not been used`);
  }
  try {
    // Skip the check if the file's mode is read-only, because the owner can still edit such a file.
    if (exists && (statSync(file).mode & constants.S_IWUSR) !== 0) accessSync(file, constants.W_OK);
  } catch (cause) {
    throw new CommandError(STATUS.failed, `cannot write ${file}: ${errorMessage(cause)}; the token has not been used`, {
      cause,
    });
  }
}

/**
 * Returns the nodes from `--node` or from an earlier join, or else prompts the user to choose among the listening
 * ports.
 */
async function chooseNodes(
  file: string,
  { node, yes }: JoinFlags,
  network: NetworkSettings,
  note: Note,
): Promise<readonly NodeEntry[]> {
  if (node !== undefined) return readNodes(node);
  const before = readExistingConfig(file);
  if (before?.nodes !== undefined || offersMoreThanNodes({ ...before, ...network })) return before?.nodes ?? [];
  const { text, usual } = buildPortPrompt(listListeningPorts());
  if (yes === true && usual.length > 0) return localHostNode(usual);
  if (!canPrompt()) throw new CommandError(STATUS.usage, 'no nodes to expose; add --node web=127.0.0.1:22');
  const answer = await promptLine(text, note);
  return localHostNode(answer === '' && usual.length > 0 ? usual : readPorts(answer));
}

/** Validates the nodes as the agent would, before the single-use token is spent. */
async function checkedNodes(nodes: readonly NodeEntry[]): Promise<readonly NodeEntry[]> {
  const { checkNodes } = await import('@xylem/agent/config');
  const problems = checkNodes(nodes);
  if (problems.length === 0) return nodes;
  throw new CommandError(STATUS.usage, `invalid nodes: ${problems.join('\n')}`);
}

/**
 * Returns a notice that lists, in configuration syntax, the nodes that `--node` removed. Returns an empty string if
 * there are none.
 */
function replacedText(before: readonly NodeEntry[], nodes: readonly NodeEntry[], file: string): string {
  const now = new Set(nodes.map((node) => JSON.stringify(node)));
  const gone = before.map((node) => JSON.stringify(node)).filter((node) => !now.has(node));
  if (gone.length === 0) return '';
  const lines = gone.map((node) => `  - ${node}\n`).join('');
  return `--node replaced these nodes from an earlier join; to keep them, add them to nodes in ${file}:\n${lines}`;
}

interface EarlierConfig extends NetworkSettings {
  readonly leaf?: string;
  readonly nodes?: readonly NodeEntry[];
  readonly ops?: { readonly listen?: string };
  readonly log?: object;
  readonly upgrade?: object;
  readonly switchDir?: string;
  readonly peer?: object;
  readonly siteProxy?: object;
  readonly listen?: string;
  readonly audit?: object;
}

/** Rejects if the configuration from an earlier join is now invalid, because the agent would not start with it. */
async function assertExistingConfigValid(file: string): Promise<void> {
  if (!existsSync(file)) return;
  const { loadAgentConfig } = await import('@xylem/agent/config');
  const earlier = loadAgentConfig({ argv: ['--config', file], env: {} });
  if (earlier.kind !== 'invalid') return;
  throw new CommandError(
    STATUS.usage,
    `the configuration from an earlier join is invalid; fix or delete it\n${earlier.text.trimEnd()}`,
  );
}

/** Reads the configuration written by an earlier join, or returns null if there is none. */
function readExistingConfig(file: string): EarlierConfig | null {
  if (!existsSync(file)) return null;
  const document = readYamlDocument(readInputFile(file, MAX_CONFIG_BYTES));
  if (document.ok) return document.value as EarlierConfig | null;
  throw new CommandError(STATUS.usage, `${file} is not valid YAML: ${document.errors[0]?.message}; fix or delete it`);
}

function agentConfig({ address, directory, nodes }: JoinPlan, identity: string): object {
  const [, leaf = '', , agent = ''] = identity.split('/');
  const root = formatHostPort(address);
  return { leaf, agent, root, ...(address.via && { proxyFile: writeProxy(directory, root) }), nodes };
}

/**
 * Saves the proxy URL to a private file, because the agent runs without this environment and the URL may contain a
 * password.
 */
function writeProxy(directory: string, root: string): string {
  const url = httpProxyUrlFor(root);
  // The file name matters. In a file named http-proxy, the agent does not require TLS for an https:// URL, because
  // an earlier release added that prefix to URLs without a scheme.
  const [name, other] = /^https:\/\//i.test(url) ? ['https-proxy', 'http-proxy'] : ['http-proxy', 'https-proxy'];
  const file = join(directory, name);
  writeKeyFile(file, `${url}\n`);
  rmSync(join(directory, other), { force: true });
  return file;
}

function proxyConfig(
  { line, address, name, directory }: JoinPlan,
  before: EarlierConfig | null,
  registryPort = 7_100,
): object {
  const registry = formatHostPort({ host: address.host, port: registryPort });
  const advertise = formatHostPort({ host: reachableHost('0.0.0.0:0'), port: PEER_PORT });
  // An existing root proxy keeps its setting, because a log collector may expect the events in its normal log.
  const audit = before === null ? { file: join(directory, 'root-proxy.audit') } : before.audit;
  if (!isSiteProxy(line))
    return { id: name, registries: [registry], peer: { ...before?.peer, advertise }, siteProxy: undefined, audit };
  // Browsers use the same port as they do for the server.
  const listen = before?.listen ?? `[::]:${address.port}`;
  const siteProxy = { ...before?.siteProxy, root: formatHostPort(address) };
  return { id: name, siteProxy, listen, registries: undefined, peer: undefined, audit };
}

function isSiteProxy(line: JoinPlan['line']): boolean {
  return 'isSiteProxy' in line && line.isSiteProxy;
}

function describeUnit(role: Member['role'], directory: string, socketDropIn: string | undefined): Unit {
  const args = [SERVICES[role], '--config', join(directory, `${SERVICES[role]}.yaml`)];
  return { args, description: DESCRIPTIONS[role], directory, isAgent: role === 'agent', socketDropIn };
}

async function start(member: Member, plan: JoinPlan, flags: JoinFlags, note: Note): Promise<void> {
  const { role, file, ops, isClosed } = member;
  const open = shellCommand([
    'site',
    'open',
    '--for',
    '2h',
    ...(flags.dir === undefined ? [] : ['--dir', plan.directory]),
  ]);
  if (isClosed) note(`the site is closed; to let users in for two hours, run: xylem ${open}\n`);
  const { runner, directory, nodes, earlierNodes, databases } = plan;
  const service = SERVICES[role];
  // Grant socket access only for --node values. Nodes from an earlier join are not trusted, because they come from a
  // file that the agent can write.
  const sockets =
    flags.node === undefined || BOOT_SERVICES !== SYSTEMD_SERVICES
      ? undefined
      : reviseSocketAccess(readSocketDropIn(directory), { before: earlierNodes, after: databases, added: nodes });
  const lowPort = isSiteProxy(plan.line) && { needsLowPort: true };
  const unit = { ...describeUnit(role, directory, sockets?.dropIn), ...lowPort };
  const { args } = unit;
  const noteSockets = (): void => sockets?.notes.forEach((line) => note(`${line}\n`));
  if (runner === 'none' && BOOT_SERVICES.has(directory)) {
    noteSockets();
    await repeatAfterHangup(() => BOOT_SERVICES.install(unit));
    return note(`to apply the new configuration: ${BOOT_SERVICES.startCommand(directory, 'restart')}\n`);
  }
  if (runner === 'none') return note(`start it: xylem ${shellCommand(args)}\n`);
  const [subject, then] = READY[isSiteProxy(plan.line) ? 'siteProxy' : role];
  const report = [ops, subject, isClosed ? 'users see the site as closed' : then] as const;
  const connected = async (): Promise<void> => note(await withProgress('connecting', describeReadiness(...report)));
  if (runner === 'unit') {
    noteSockets();
    if (member.mustBeReady === true) note('restarting the agent; this command continues if that ends your session\n');
    await repeatAfterHangup(() => BOOT_SERVICES.start(unit));
    const lacking = member.mustBeReady === true ? await awaitReady(ops, REPORT_DEADLINE_MS) : undefined;
    if (lacking !== undefined)
      throw new Error(`the agent is not ready (${lacking}); see: ${BOOT_SERVICES.log(directory)}`);
    note(`${BOOT_SERVICES.name(directory)} is running; its configuration is ${file}\n`);
    return connected();
  }
  note(`to start it again: xylem ${shellCommand(args)}\n`);
  disableProgress();
  // Report from a child process, because on Linux the upgrade supervisor replaces this process with a shell.
  if (member.mayBeSupervised && process.platform === 'linux') reportReadinessFromChild(...report);
  else void connected();
  await startService(service, args.slice(1));
}

/**
 * Converts a join failure to a CommandError. If the configuration file `before` exists, suggests starting that agent
 * instead.
 */
function toJoinError(error: unknown, before: string): unknown {
  if (error instanceof KeyFileError) {
    return new CommandError(STATUS.usage, `${error.message}; choose the directory with --dir`, { cause: error });
  }
  if (error instanceof IdTokenError)
    return new CommandError(error.isTemporary ? STATUS.temporary : STATUS.usage, error.message, { cause: error });
  if (!(error instanceof EnrolmentError)) return error;
  // Also require a certificate, because replacement hardware has a copy of the configuration but has never joined.
  const hasJoined = existsSync(before) && existsSync(join(dirname(before), 'cert.pem'));
  const again =
    error.final && hasJoined && !BOOT_SERVICES.has(dirname(before))
      ? `; or start the agent that already joined: xylem leaf-agent --config ${shellCommand([before])}`
      : '';
  const text = `${error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`}${again}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}

/** Registers `xylem join`, which enrols leaf agents and root proxies. */
export function addJoinCommand(program: Command, terminal: Terminal, features: readonly HostHooks[]): void {
  const command = addNetworkOptions(program.command('join'))
    .description('join this machine to a root cluster, using a join token from standard input or an ID token')
    .allowExcessArguments()
    .option(
      '--node <name=host:port>',
      'expose a service as a node, such as web=127.0.0.1:22 or docker=unix:/run/docker.sock (repeatable)',
      append,
    )
    .option('--name <name>', 'name of this agent or root proxy (default: the host name)')
    .option(
      '--dir <directory>',
      'directory for the key and configuration (default on Linux: under /var/lib/xylem or ~/.local/state/xylem)',
    )
    .option('--root <host:port>', 'override the address in the join token', append)
    .option('--yes', 'install a service that starts at boot, without prompting');
  const hooks = features.flatMap((feature) => feature.join ?? []);
  for (const { addOptions } of hooks) addOptions(command);
  command
    .option('--allow-upgrades', 'let administrators upgrade this agent with xylem machines upgrade')
    .option(
      '--upgrade-signers <file>',
      'like --allow-upgrades, but accept only releases that a key in this allowed_signers file has signed',
    )
    .option('--metered', 'minimize idle traffic, for an agent on a mobile or satellite data plan')
    .option('--closed', 'refuse all connections until you run xylem site open')
    .option(
      '--keep-setup',
      "keep the existing agent's setup when joining under a new name or on new hardware; fail if that is not possible",
    )
    .addOption(
      new Option(
        '--if-needed',
        "for a container: read an agent's token from XYLEM_JOIN_TOKEN, and keep an existing identity unless the token is new",
      ).conflicts(['idTokenFile', 'audience', 'pin']),
    )
    .option('--no-start', 'join and write the configuration, but do not start the service')
    .option('--update-service', 'instead of joining, update and restart the systemd unit of an agent that has joined')
    .action(async (_: unknown, self: Command) => {
      assertUpdateServiceAlone(self);
      await joinCluster(self.args, self.optsWithGlobals<JoinFlags>(), hooks, (text) => terminal.note(text));
    });
  withWorkloadJoinOptions(command);
}
