import type { Socket } from 'node:net';
import { resolve as resolvePath } from 'node:path';
import { formatTarget, isUdp, escapeUnprintable } from '@xylem/base';
import type { DatagramEndpoint } from '@xylem/connection';
import { exitWithSignal, parseNamedPipe, usesNamedPipes } from '@xylem/platform';
import { expandHome } from '@xylem/platform/home';
import { Option } from 'commander';
import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { Dialler } from '@xylem/client/dial/dialler';
import { fetchNodes, selectRequestable, suggestRequest } from '@xylem/client/cluster/requestable-nodes';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { runInForeground } from '@xylem/client/terminal/foreground';
import { LOOPBACK } from '@xylem/client/local/local-port';
import type { LocalListener } from '@xylem/client/local/local-port';
import { LocalUsers, readLocalUsers } from '@xylem/client/local/local-users';
import { forwardConnection, listenForForward } from '@xylem/client/local/forward';
import type { Forward } from '@xylem/client/local/forward';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { PendingTasks } from '@xylem/client/local/pending-tasks';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import { removeListeners, saveListeners } from '../../shared/background/saving.ts';
import type { SavingFlags } from '../../shared/background/saving.ts';
import { LOCAL_USERS, LOCAL_USERS_HELP, readPort } from '../../shared/options/local-port-options.ts';
import type { LocalPortFlags } from '../../shared/options/local-port-options.ts';
import { applyFullNames } from '../../shared/options/full-names.ts';

/** Parses `[local port or file:]<node>.<site>[:port]`. Throws a CommandError if it is invalid. */
export function readForward(text: string): Forward {
  // ssh -L takes a local address first.
  const [, withoutAddress] = /^(?:[\d.]+\.\d+|\[[\da-f:]*\]|localhost|\*):(\d+:.+)$/i.exec(text) ?? [];
  if (withoutAddress !== undefined) {
    const remedy = `remove the local address: ${escapeUnprintable(withoutAddress)}`;
    throw new CommandError(STATUS.usage, `forwards listen only on loopback; ${remedy}`);
  }
  const [, local = '0', rest = text] = /^([0-9]+|(?:npipe:|[A-Za-z]:(?=\\))?[^:]*[/\\][^:]*):(.*)$/.exec(text) ?? [];
  const target = readTarget(rest);
  // `8080/tcp` is a port rather than a path, even though it contains a slash.
  const [, digits, protocol] = /^(\d+)\/(tcp|udp)$/i.exec(local) ?? [];
  if (protocol !== undefined && (protocol.toLowerCase() === 'udp') !== isUdp(target.port))
    throw new CommandError(STATUS.usage, `${JSON.stringify(text)} mixes TCP and UDP; use one protocol for both ports`);
  const isFile = digits === undefined && /[/\\]/.test(local);
  if (isFile && isUdp(target.port))
    throw new CommandError(
      STATUS.usage,
      `${JSON.stringify(text)}: UDP cannot be forwarded from a Unix socket; use a port`,
    );
  return { local: isFile ? readSocketPath(local) : readPort(digits ?? local), target };
}

/** Parses the path of a Unix socket or a Windows named pipe. Throws a CommandError if this platform cannot use it. */
function readSocketPath(text: string): string {
  const pipe = parseNamedPipe(text);
  if (pipe !== undefined && usesNamedPipes()) return pipe;
  if (pipe === undefined && !usesNamedPipes()) return expandHome(text);
  const remedy = usesNamedPipes()
    ? 'Unix sockets are not supported on Windows; use a port, or a named pipe such as \\\\.\\pipe\\docker'
    : 'named pipes exist only on Windows; use a port, or a Unix socket such as /tmp/docker.sock';
  throw new CommandError(STATUS.usage, `cannot listen on ${escapeUnprintable(text)}: ${remedy}`);
}

/**
 * Listens on a local port or Unix socket for each node. Runs until `program` exits, or until interrupted if no program
 * is given. Rejects with a CommandError.
 *
 * @param program Command to run. {host}, {port}, {port2} and so on are replaced with the local addresses.
 */
async function forward(
  config: ClientConfig,
  forwards: readonly Forward[],
  users: LocalUsers,
  { program, json }: { readonly program: readonly string[] } & JsonFlag,
  terminal: Terminal,
  hooks: readonly DialHooks[],
): Promise<void> {
  const note = (text: string): void => terminal.note(nameProfileInRemedies(text, config.identityDir));
  const dialler = new Dialler(config, note, { hooks });
  const dials = new PendingTasks();
  const ends: LocalListener[] = [];
  let signal: NodeJS.Signals | undefined;
  try {
    for (const { local, target } of forwards) {
      await dialler.check(target);
      const serve = (socket: Socket | DatagramEndpoint): void =>
        dials.add(forwardConnection(dialler, target, socket, note));
      const end = await listenForForward({ local, target }, users, serve, note);
      ends.push(end);
      const listening = { target: formatTarget(target), address: end.name, port: end.port };
      if (json === true) terminal.out(`${JSON.stringify(listening)}\n`);
      else if (program.length === 0) terminal.out(`${listening.target} is at ${end.name}\n`);
    }
    if (program.length === 0) {
      signal = await dialler.interruption(async () => {
        await Promise.all(ends.map((end) => end.drain()));
        for (const end of ends.splice(0)) end.close();
        await dials.settled();
      });
    } else {
      process.exitCode = await runInForeground(program.map((argument) => expandPlaceholders(argument, ends)));
      // The program may have sent data and exited before its connections were accepted or dialled.
      await Promise.all(ends.map((end) => end.drain()));
      await dials.settled();
    }
  } finally {
    for (const end of ends) end.close();
    dialler.close();
  }
  if (signal !== undefined) exitWithSignal(signal);
}

async function saveForwards(
  self: Command,
  forwards: readonly Forward[],
  flags: LocalPortFlags,
  terminal: Terminal,
): Promise<void> {
  const config = loadClientConfig(connectionFlags(self));
  const dialler = new Dialler(config, (text) => terminal.note(text));
  try {
    for (const { target } of forwards) {
      await dialler.check(target).catch(async (error: unknown) => {
        if (!(error instanceof CommandError) || error.status !== STATUS.noHost) throw error;
        // Allow saving a forward to a node that still needs an access request, because the forward outlives any
        // approval.
        const nodes = selectRequestable(await fetchNodes(config, target.leaf)).filter(
          ({ name, ports }) => name === target.node && (target.port === 0 || ports.includes(target.port)),
        );
        if (nodes.length === 0) throw error;
        const advice = `${formatTarget(target)} requires approval; before you connect, run: ${suggestRequest(nodes, [])}\n`;
        terminal.note(nameProfileInRemedies(advice, config.identityDir));
      });
    }
  } finally {
    dialler.close();
  }
  const listeners = forwards.map(({ local, target }) => ({
    local: typeof local === 'number' || usesNamedPipes() ? local : resolvePath(local),
    target: formatTarget(target),
    localUsers: readLocalUsers(flags.localUsers),
  }));
  await saveListeners(self, listeners, terminal);
}

function expandPlaceholders(argument: string, ports: readonly LocalListener[]): string {
  return argument.replaceAll(/\{(host|port([1-9]?))\}/g, (text: string, what: string, number: string) => {
    if (what === 'host') return LOOPBACK;
    const port = ports[number === '' ? 0 : Number(number) - 1]?.port;
    if (port !== undefined) return String(port);
    throw new CommandError(STATUS.usage, `placeholder ${text} matches no forwarded port (${ports.length} forwarded)`);
  });
}

const FORWARD_EXAMPLES = `
Examples:
  xylem forward db.berlin:5432                              listen on a free port and print it
  xylem forward 15432:db.berlin:5432 8080:web.berlin:80     listen on the given ports
  xylem forward 5353:dns.berlin:53/udp                      forward UDP; try dig -p 5353 @127.0.0.1 example.com
  xylem forward /tmp/docker.sock:docker.berlin              listen on a Unix socket, for docker -H unix:///tmp/docker.sock
  xylem forward db.berlin:5432 -- psql -h {host} -p {port}  run a command and stop forwarding when it exits
  xylem forward --save 15432:db.berlin:5432                 let xylem up keep this forward running

${LOCAL_USERS_HELP}
A Unix socket accepts only your account, in every mode. On Windows, use a named pipe such as \\\\.\\pipe\\docker instead.`;

export function addForwardCommand(program: Command, terminal: Terminal, hooks: readonly DialHooks[]): void {
  addClientCommand(program, 'forward <[port|file:]node.site[:port]...>', 'forward local ports or Unix sockets to nodes')
    .option(...LOCAL_USERS)
    .option('--save', 'save the forwards for xylem up to run, and exit')
    .addOption(new Option('--remove', 'remove the saved forwards with these local ports or targets').conflicts('save'))
    .option('--json', 'print each local address as one line of JSON')
    .addHelpText('after', FORWARD_EXAMPLES)
    .action(async (operands: readonly string[], options: LocalPortFlags & SavingFlags & JsonFlag, self: Command) => {
      if (options.remove === true) return removeListeners(self, applyFullNames(self, operands), terminal);
      const users = new LocalUsers(readLocalUsers(options.localUsers));
      // Commander appends the arguments after -- to the operands.
      const dashes = process.argv.indexOf('--');
      const started = dashes === -1 ? [] : process.argv.slice(dashes + 1);
      const forwards = applyFullNames(self, operands.slice(0, operands.length - started.length)).map(readForward);
      if (options.save === true && started.length > 0)
        throw new CommandError(
          STATUS.usage,
          'a saved forward runs no command; leave out either --save or the command after --',
        );
      if (options.save === true) return saveForwards(self, forwards, options, terminal);
      await forward(
        loadClientConfig(connectionFlags(self)),
        forwards,
        users,
        { ...options, program: started },
        terminal,
        hooks,
      );
    });
}
