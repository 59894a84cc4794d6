import { constants } from 'node:os';
import { escapeUnprintable, isName, parseDuration } from '@xylem/base';
import { formatLabelSelector } from '@xylem/policy/labels';
import type { Command } from 'commander';
import type { access } from '@xylem/wire/access';
import { indexHosts, selectNodes } from '@xylem/client/cluster/node-selection';
import type { LabelledNode, NodeSelection } from '@xylem/client/cluster/node-selection';
import { fetchNodes, selectRequestable, suggestRequest } from '@xylem/client/cluster/requestable-nodes';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { markPartial } from '@xylem/client/terminal/partial';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addClientCommand } from '@xylem/client/options/common';
import { readSelection, withSelectionOptions } from '@xylem/client/options/selection';
import type { SelectionFlags } from '@xylem/client/options/selection';
import { terminationSignals } from '@xylem/client/terminal/signals';
import { sshLogin } from '../openssh/certificates.ts';
import { normalizeTarget } from '../openssh/node-files.ts';
import type { SshSetup } from '../openssh/options.ts';
import { withoutGeneratedConfig } from '../openssh/program.ts';
import { forEachConcurrently, runExecJob } from './parallel-exec.ts';
import type { ExecJob } from './parallel-exec.ts';
import { ExecReport } from './exec-report.ts';
import { loadSshSetup } from '../openssh/setup.ts';
import { prepareUnattendedSsh } from '../commands/ssh.ts';

interface ExecFlags extends SelectionFlags {
  readonly leaf?: string;
  readonly all?: boolean;
  readonly login?: string;
  readonly port: string;
  readonly parallel: string;
  readonly timeout: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

const MAX_PARALLEL = 256;
const MAX_TIMEOUT_MS = 24 * 3_600_000;

const EXEC_EXAMPLES = `
Runs the command through the system's ssh, without a terminal or standard input. As with ssh, the words are joined and
passed to the login shell of each node. The exit status is 0 if the command succeeded on every selected node, 68 if no
node was selected, 69 if it succeeded but the list of nodes was incomplete, and otherwise 1.

Examples:
  xylem exec --label env=prod -- uptime
  xylem exec --label env=prod,role=web --login root --parallel 2 -- systemctl restart nginx
  xylem exec --site berlin --json -- 'df -h / | tail -1'`;

function readCount(flag: string, text: string, max: number): number {
  if (/^[1-9][0-9]{0,5}$/.test(text) && Number(text) <= max) return Number(text);
  throw new CommandError(STATUS.usage, `invalid ${flag} ${JSON.stringify(text)}; use a number from 1 to ${max}`);
}

function readTimeout(text: string): number {
  const ms = parseDuration(text) ?? 0;
  if (ms > 0 && ms <= MAX_TIMEOUT_MS) return ms;
  const problem = `invalid --timeout ${JSON.stringify(text)}; use a duration of at most 24h, such as 30s or 10m`;
  throw new CommandError(STATUS.usage, problem);
}

function checkScope({ label, leaf, all }: ExecFlags): void {
  // An empty --site, from an unset shell variable, must not select every site.
  if (leaf !== undefined && !isName(leaf))
    throw new CommandError(STATUS.usage, `invalid site name ${JSON.stringify(leaf)}; see: xylem ls`);
  if (label === undefined && leaf === undefined && all !== true)
    throw new CommandError(STATUS.usage, 'no nodes selected; add --label, --site or --all');
}

function selectHosts(
  response: access.ListNodesResponse,
  selection: NodeSelection,
  { leaf, port }: { readonly leaf: string; readonly port: number },
  terminal: Terminal,
): ReadonlyMap<string, LabelledNode> {
  if (response.omission !== undefined) terminal.note(`warning: ${escapeUnprintable(response.omission)}\n`);
  const { nodes, notice } = selectNodes(response, selection);
  terminal.note(notice);
  const hosts = indexHosts(nodes, port);
  const skipped = nodes.filter(({ ports }) => !ports.includes(port)).length;
  if (skipped > 0)
    terminal.note(`xylem: skipping ${skipped} matching ${skipped === 1 ? 'node' : 'nodes'} without port ${port}\n`);
  const requestable = selectRequestable(response, selection.selector).filter(({ ports }) => ports.includes(port));
  if (requestable.length > 0) {
    const subject =
      requestable.length === 1 ? '1 matching node requires' : `${requestable.length} matching nodes require`;
    // With --site, do not suggest a request by label, which would also cover the nodes of other sites.
    const command = suggestRequest(requestable, leaf === '' ? selection.selector : []);
    if (hosts.size === 0) throw new CommandError(STATUS.noHost, `${subject} approval; run: ${command}`);
    terminal.note(`xylem: ${subject} approval; run: ${command}\n`);
  }
  if (hosts.size > 0) return hosts;
  const labels = selection.selector.length === 0 ? '' : ` with ${formatLabelSelector(selection.selector)}`;
  const site = leaf === '' ? '' : ` at site ${leaf}`;
  throw new CommandError(STATUS.noHost, `no node${labels}${site} is available to you on port ${port}; see: xylem ls`);
}

/**
 * Returns a function that prepares the ssh command for a host. It then requests the certificate of the host that is
 * `parallel` places later, so that this request overlaps with the command.
 */
function createSshPreparer(
  setup: SshSetup,
  hosts: readonly string[],
  { port, user, parallel }: { readonly port: number; readonly user: string | undefined; readonly parallel: number },
): (host: string, note: (text: string) => void) => ReturnType<typeof prepareUnattendedSsh> {
  const requests = new Map<string, Promise<unknown>>();
  return async (host, note) => {
    // An answer is now in the certificate cache, which renews it if necessary. A refusal is this host's error.
    await requests.getOrInsert(host, Promise.resolve());
    const command = await prepareUnattendedSsh(setup, { host, port, user }, note);
    const later = hosts[hosts.indexOf(host) + parallel];
    if (later !== undefined && !requests.has(later)) {
      const request = sshLogin(setup.config, normalizeTarget(`${later}:${port}`), () => undefined, user);
      request.catch(() => undefined);
      requests.set(later, request);
    }
    return command;
  };
}

async function runExec(words: readonly string[], command: Command, terminal: Terminal): Promise<number> {
  const flags = command.opts<ExecFlags>();
  checkScope(flags);
  const port = readCount('--port', flags.port, 65_535);
  const parallel = readCount('--parallel', flags.parallel, MAX_PARALLEL);
  const timeoutMs = readTimeout(flags.timeout);
  if (words.join('').trim() === '') throw new CommandError(STATUS.usage, 'the command is empty; write it after --');
  const setup = loadSshSetup(command);
  const [selection, leaf] = [readSelection(flags), flags.leaf ?? ''];
  const response = await fetchNodes(setup.config, leaf);
  const hosts = selectHosts(response, selection, { leaf, port }, terminal);
  // Only a success becomes a partial result, because that status would hide a failure or a signal.
  const succeed = (): number => {
    if (response.omission !== undefined) markPartial('the list of nodes is incomplete, so more nodes may match');
    return STATUS.ok;
  };
  const names = [...hosts.keys()];
  if (flags.dryRun === true) {
    terminal.out(flags.json === true ? formatJsonOutput({ nodes: names }) : `${names.join('\n')}\n`);
    return succeed();
  }
  const report = new ExecReport(names, flags.json === true, terminal);
  const cancel = new AbortController();
  let signalStatus: number | undefined;
  for (const signal of terminationSignals()) {
    process.on(signal, () => {
      signalStatus ??= 128 + constants.signals[signal];
      cancel.abort();
    });
  }
  const online = names.filter((host) => hosts.get(host)?.offline === undefined);
  const prepareSsh = createSshPreparer(setup, online, { port, user: flags.login, parallel });
  await forEachConcurrently([...hosts], parallel, async ([host, { offline }]) => {
    report.start(host);
    const note = (text: string): void => report.output(host, 'stderr', text);
    const job: ExecJob = {
      prepare: async () => [...(await prepareSsh(host, note)), ...words],
      env: withoutGeneratedConfig(),
      onOutput: (stream, text) => report.output(host, stream, text),
    };
    report.finish(host, offline ? { kind: 'offline' } : await runExecJob(job, timeoutMs, cancel.signal));
  });
  report.summarize();
  return signalStatus ?? (report.hasSucceeded ? succeed() : STATUS.failed);
}

export function addExecCommand(program: Command, terminal: Terminal): void {
  withSelectionOptions(addClientCommand(program, 'exec <command...>', 'run a command on many nodes over SSH'))
    .usage('[options] -- <command...>')
    .option('--leaf <name>', 'select the nodes of this site')
    .option('--all', 'select every node that you can connect to')
    .option('--login <name>', 'account to log in as (default: on each node, the first account that you may use)')
    .option('--port <number>', 'SSH port; nodes without it are skipped', '22')
    .option('--parallel <number>', `number of nodes to run on at the same time; at most ${MAX_PARALLEL}`, '10')
    .option('--timeout <duration>', 'time limit for each node, including the time to connect', '5m')
    .option('--dry-run', 'print the selected nodes without running the command')
    .option('--json', 'print the output and result of each node as JSON')
    .passThroughOptions()
    .addHelpText('after', EXEC_EXAMPLES)
    .action(async (words: readonly string[], _: unknown, self: Command) => {
      process.exitCode = await runExec(words, self, terminal);
    });
}
