import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isName, isProxyName } from '@xylem/base';
import { parseHostPort, formatHostPort } from '@xylem/net';
import { httpProxyUrlFor, MAX_CONFIG_BYTES, reachableHost, readYamlDocument } from '@xylem/service';
import {
  EnrolmentError,
  KeyFileError,
  joinByToken,
  parseJoinLine,
  readIdentityFacts,
  writeKeyFile,
} from '@xylem/trust/pki';
import type { EnrolmentAddress, JoinLine } from '@xylem/trust/pki';
import type { Command } from 'commander';
import { proxyTo } from '../client/root-proxy-client.ts';
import { stateDirectory } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { awaitReady } from '../host/readiness.ts';
import { asOwner, loopbackAddress, writeConfig } from '../host/service-directory.ts';
import { listeningPorts, offerOf, ownName, ownNode, readNodes, readPorts } from '../host/nodes.ts';
import type { NodeEntry } from '../host/nodes.ts';
import { chooseRunner } from '../host/run-mode.ts';
import type { Runner } from '../host/run-mode.ts';
import { offerSshLogins } from '../host/ssh-server.ts';
import { hasUnit, startUnit, unitName } from '../host/systemd.ts';
import { append } from './options.ts';
import { disableProgress, withProgress } from '../terminal/progress.ts';
import { askLine, askSecret, canAsk, canAskSecret, secretFrom } from '../terminal/prompt.ts';
import { shellCommand } from '../terminal/quoting.ts';
import { startService } from '../host/services.ts';
import type { Terminal } from '../terminal/terminal.ts';
import { readTextFile } from '../terminal/text-file.ts';

export interface JoinFlags {
  /** `web=127.0.0.1:22` */
  readonly node?: readonly string[];
  /** In place of the address in the line. */
  readonly root?: readonly string[];
  readonly name?: string;
  readonly dir?: string;
  readonly yes?: boolean;
  readonly ssh?: boolean;
  readonly start: boolean;
}

/** What a join needs, found out and asked for before the token is used up. */
interface JoinPlan {
  readonly line: JoinLine;
  readonly address: EnrolmentAddress;
  readonly name: string;
  readonly folder: string;
  readonly nodes: readonly NodeEntry[];
  readonly runner: Runner;
}

type Note = (text: string) => void;

const NOT_HERE =
  'other users of this machine can read a command line, and a join line is a secret; type xylem join with its options alone, and paste the line when it asks';

const SERVICES = { agent: 'leaf-agent', proxy: 'root-proxy' } as const;
const DESCRIPTIONS = { agent: 'Xylem leaf agent', proxy: 'Xylem root proxy' } as const;
const AGENT_OPS_PORT = 9_102;
const PROXY_OPS_PORT = 9_101;
const PEER_PORT = 7_201;
const READY_DEADLINE_MS = 30_000;
const READY = {
  agent: ['the agent', 'users reach its nodes'],
  proxy: ['the root proxy', 'agents find it by themselves'],
} as const;

/** Makes this machine a member of a root cluster, and starts what it is to run. Rejects with a CommandError. */
export async function joinCluster(words: readonly string[], flags: JoinFlags, note: Note): Promise<void> {
  if (words.length > 0) throw new CommandError(STATUS.usage, NOT_HERE);
  const plan = await planJoin(await readLine(note), flags, note);
  const { folder } = plan;
  try {
    // It may be that of a service that an earlier join has installed.
    const member = await asOwner(folder, () => becomeMember(plan, flags, note));
    await start(member, plan, note);
  } catch (error) {
    throw explained(error, join(folder, 'leaf-agent.yaml'));
  }
}

/** What runs now. */
interface Member {
  readonly role: 'agent' | 'proxy';
  /** Its configuration. */
  readonly file: string;
  readonly ops: string;
}

async function becomeMember(plan: JoinPlan, { ssh }: JoinFlags, note: Note): Promise<Member> {
  const { line, folder, name, nodes } = plan;
  const { token, role, domain } = line;
  const joining = joinByToken({ directory: folder, addresses: [plan.address], domain, token, as: { role, name } });
  const joined = await withProgress(`joining at ${formatHostPort(plan.address)}`, joining);
  note(`joined ${domain} as ${joined.facts.identity}\n`);
  const file = join(folder, `${SERVICES[role]}.yaml`);
  const before = configBefore(file);
  const ops = before?.ops?.listen ?? (await loopbackAddress(role === 'agent' ? AGENT_OPS_PORT : PROXY_OPS_PORT));
  const config = role === 'agent' ? agentConfig(plan, joined.facts.identity) : proxyConfig(plan, joined.registryPort);
  writeConfig(file, 'xylem join', {
    ...config,
    domain,
    identity: { dir: folder },
    ops: { listen: ops },
    log: { level: 'warn' },
  });
  note(replacedText(before?.nodes ?? [], nodes, file));
  if (role === 'agent') {
    const [, leaf = ''] = joined.facts.identity.split('/');
    await offerSshLogins({ ssh, nodes, leaf, folder }, note);
  }
  return { role, file, ops };
}

/** From standard input. A terminal may have wrapped the line, and a user may paste the whole command that it came in. */
async function readLine(note: Note): Promise<JoinLine> {
  const pasted = await (canAskSecret() ? askSecret('paste the join line', note) : secretFrom('-', 'join line'));
  const [text = ''] = /xylem-join\.[^|]+/.exec(pasted.reveal().replaceAll(/\s/g, '')) ?? [];
  const line = parseJoinLine(text);
  if (line !== undefined) return line;
  const remedy = 'copy all of it, from xylem-join. to the end; xylem tokens add makes a new one';
  throw new CommandError(STATUS.usage, `that is no join line, or not the whole of it; ${remedy}`);
}

async function planJoin(line: JoinLine, flags: JoinFlags, note: Note): Promise<JoinPlan> {
  const { role } = line;
  const address = withProxy(addressOf(line, flags.root?.[0]), note);
  const name = nameOf(role, flags.name);
  const folder = resolve(flags.dir ?? join(stateDirectory(), SERVICES[role]));
  refuseOthersFolder(folder, role);
  const nodes = role === 'agent' ? await checkedNodes(await nodesOf(folder, flags, note)) : [];
  const runner = await chooseRunner({ folder, yes: false, ...flags }, note);
  return { line, address, name, folder, nodes, runner };
}

function addressOf({ address }: JoinLine, said: string | undefined): EnrolmentAddress {
  const chosen = said === undefined ? address : parseHostPort(said);
  if (chosen !== undefined && chosen.port > 0) return chosen;
  if (said !== undefined) throw new CommandError(STATUS.usage, `--root ${JSON.stringify(said)} is not host:port`);
  throw new CommandError(STATUS.usage, 'the line names no address; add --root <load balancer>:7200');
}

/** Behind a company's HTTP proxy the way leads through that, as HTTPS_PROXY and NO_PROXY say. */
function withProxy(address: EnrolmentAddress, note: Note): EnrolmentAddress {
  const via = proxyTo(formatHostPort(address));
  if (via !== undefined) note(`goes through ${via.name}, as HTTPS_PROXY says\n`);
  return { ...address, via };
}

function nameOf(role: JoinLine['role'], said: string | undefined): string {
  const name = said ?? ownName();
  if (role === 'proxy' ? isProxyName(name) : isName(name)) return name;
  const rule = 'use 1 to 63 of a-z 0-9 -, with no - at the ends, and not enrol, join or registry for a root proxy';
  throw new CommandError(STATUS.usage, `--name ${JSON.stringify(name)} is not a name; ${rule}`);
}

/** The folder of another kind of service, whose key would be gone. */
function refuseOthersFolder(folder: string, role: JoinLine['role']): void {
  const there = readIdentityFacts(folder)?.identity;
  if (there === undefined || there.startsWith(role === 'agent' ? 'leaf/' : `${role}/`)) return;
  throw new CommandError(STATUS.usage, `${folder} holds the identity of ${there}; choose another folder with --dir`);
}

/** The nodes of `--node`, else those of an earlier join, else the listening ports that the user chooses. */
async function nodesOf(folder: string, { node, yes }: JoinFlags, note: Note): Promise<readonly NodeEntry[]> {
  const file = join(folder, 'leaf-agent.yaml');
  await refuseBrokenConfig(file);
  if (node !== undefined) return readNodes(node);
  const before = configBefore(file)?.nodes;
  if (before !== undefined) return before;
  const { text, usual } = offerOf(listeningPorts());
  if (yes === true && usual.length > 0) return ownNode(usual);
  if (!canAsk()) throw new CommandError(STATUS.usage, 'what users may reach is missing; add --node web=127.0.0.1:22');
  const answer = await askLine(text, note);
  return ownNode(answer === '' && usual.length > 0 ? usual : readPorts(answer));
}

/** Applies the agent's own checks while the token is still unused. */
async function checkedNodes(nodes: readonly NodeEntry[]): Promise<readonly NodeEntry[]> {
  const { checkNodes } = await import('@xylem/leaf-agent/config');
  const problems = checkNodes(nodes);
  if (problems.length === 0) return nodes;
  throw new CommandError(STATUS.usage, `invalid nodes: ${problems.join('\n')}`);
}

/** What `--node` has replaced, ready to be put back; empty when nothing was. */
function replacedText(before: readonly NodeEntry[], nodes: readonly NodeEntry[], file: string): string {
  const now = new Set(nodes.map((node) => JSON.stringify(node)));
  const gone = before.map((node) => JSON.stringify(node)).filter((node) => !now.has(node));
  if (gone.length === 0) return '';
  const lines = gone.map((node) => `  - ${node}\n`).join('');
  return `--node has replaced what an earlier join offered; to offer it again, add it to nodes in ${file}:\n${lines}`;
}

interface EarlierConfig {
  readonly nodes?: readonly NodeEntry[];
  readonly ops?: { readonly listen?: string };
}

/** The agent would not start with the mistakes that a user has written into it since the earlier join. */
async function refuseBrokenConfig(file: string): Promise<void> {
  if (!existsSync(file)) return;
  const { loadAgentConfig } = await import('@xylem/leaf-agent/config');
  const earlier = loadAgentConfig({ argv: ['--config', file], env: {} });
  if (earlier.kind !== 'invalid') return;
  throw new CommandError(
    STATUS.usage,
    `an earlier join left a configuration; mend it, or delete it\n${earlier.text.trimEnd()}`,
  );
}

/** Of an earlier join. */
function configBefore(file: string): EarlierConfig | null {
  if (!existsSync(file)) return null;
  const document = readYamlDocument(readTextFile(file, MAX_CONFIG_BYTES));
  if (document.ok) return document.value as EarlierConfig | null;
  throw new CommandError(STATUS.usage, `${file} is not valid YAML: ${document.errors[0]?.message}; fix or delete it`);
}

function agentConfig({ address, name, folder, nodes }: JoinPlan, identity: string): object {
  const [, leaf = ''] = identity.split('/');
  const root = formatHostPort(address);
  return { leaf, agent: name, root, ...(address.via && { proxyFile: writeProxy(folder, root) }), nodes };
}

/** The agent runs without this environment, and the URL may hold a password. */
function writeProxy(folder: string, root: string): string {
  const file = join(folder, 'http-proxy');
  writeKeyFile(file, `${httpProxyUrlFor(root)}\n`);
  return file;
}

function proxyConfig({ address, name }: JoinPlan, registryPort = 7_100): object {
  const registry = formatHostPort({ host: address.host, port: registryPort });
  const advertise = formatHostPort({ host: reachableHost('0.0.0.0:0'), port: PEER_PORT });
  return { id: name, registries: [registry], peer: { advertise } };
}

async function start({ role, file, ops }: Member, { runner, folder }: JoinPlan, note: Note): Promise<void> {
  const service = SERVICES[role];
  const args = [service, '--config', file];
  if (runner === 'none') return note(`start it: xylem ${shellCommand(args)}\n`);
  const connected = async (): Promise<void> => note(await readyText(role, ops));
  if (runner === 'unit') {
    await startUnit({ args, description: DESCRIPTIONS[role], folder });
    note(`${unitName(folder)} runs; its configuration is ${file}\n`);
    return connected();
  }
  note(`to start it again: xylem ${shellCommand(args)}\n`);
  disableProgress();
  void connected();
  await startService(service, args.slice(1));
}

async function readyText(role: Member['role'], ops: string): Promise<string> {
  const lacking = await withProgress('connecting', awaitReady(ops, READY_DEADLINE_MS));
  const [service, then] = READY[role];
  return lacking === undefined
    ? `${service} is ready, and ${then}\n`
    : `${service} is not ready (${lacking}); it goes on trying, and its log says what is in the way\n`;
}

/** @param before The configuration that an earlier join wrote, if there was one: its line is used up, and not needed. */
function explained(error: unknown, before: string): unknown {
  if (error instanceof KeyFileError) {
    return new CommandError(STATUS.usage, `${error.message}; choose the folder with --dir`, { cause: error });
  }
  if (!(error instanceof EnrolmentError)) return error;
  const again =
    error.final && existsSync(before) && !hasUnit(dirname(before))
      ? `; or start what joined before: xylem leaf-agent --config ${shellCommand([before])}`
      : '';
  const text = `${error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`}${again}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}

/** Registers `xylem join`, which enrols leaf agents and root proxies. */
export function addJoinCommand(program: Command, terminal: Terminal): void {
  program
    .command('join')
    .description('join this machine to a root cluster, using a join token from standard input')
    .allowExcessArguments()
    .option(
      '--node <name=host:port>',
      'expose a service as a node, such as web=127.0.0.1:22 or docker=unix:/run/docker.sock (repeatable)',
      append,
    )
    .option('--name <name>', 'name of this agent or root proxy (default: the host name)')
    .option(
      '--dir <directory>',
      'directory for the key and configuration (default: under /var/lib/xylem or ~/.local/state/xylem)',
    )
    .option('--root <host:port>', 'override the address in the join token', append)
    .option('--yes', 'install a systemd service that starts at boot, without prompting')
    .option('--ssh', "configure this machine's SSH server to accept Xylem logins, without prompting")
    .option('--no-start', 'join and write the configuration, but do not start the service')
    .action(async (_: unknown, self: Command) => {
      await joinCluster(self.args, self.optsWithGlobals<JoinFlags>(), (text) => terminal.note(text));
    });
}
