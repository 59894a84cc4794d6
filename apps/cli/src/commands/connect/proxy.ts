import { once } from 'node:events';
import type { Socket } from 'node:net';
import { errorMessage } from '@xylem/base';
import { exitWithSignal } from '@xylem/platform';
import type { Command } from 'commander';
import { loadClientConfig } from '../../client/config.ts';
import type { ClientConfig } from '../../client/config.ts';
import { Dialler } from '../../client/dialler.ts';
import { LOOPBACK, listenOnLoopback } from '../../local/local-port.ts';
import { LocalUsers, readLocalUsers } from '../../local/local-users.ts';
import { addClientCommand, append, connectionFlags } from '../options.ts';
import { readSecretInput } from '../../terminal/prompt.ts';
import type { ProxyAccess } from '../../local/proxy/access.ts';
import { httpProxy } from '../../local/proxy/http.ts';
import { SiteCache } from '../../local/proxy/site-cache.ts';
import { SOCKS_VERSION, serveSocks } from '../../local/proxy/socks.ts';
import { JSON_OPTION, formatJsonOutput } from '../../terminal/json.ts';
import type { JsonFlag } from '../../terminal/json.ts';
import type { Terminal } from '../../terminal/terminal.ts';
import { readPort } from './forward.ts';
import { LOCAL_USERS, LOCAL_USERS_HELP } from './local-port-options.ts';
import type { LocalPortFlags } from './local-port-options.ts';

/** Idle timeout before a client sends its request. Browsers open connections ahead of time. */
const SILENT_MS = 60_000;

/** Serves SOCKS 5 and HTTP on one loopback port until interrupted. Rejects with a CommandError on failure. */
async function serveProxy(
  config: ClientConfig,
  { port, json }: { readonly port: number } & JsonFlag,
  access: ProxyAccess,
  terminal: Terminal,
): Promise<void> {
  const note = (text: string): void => terminal.note(text);
  const dialler = new Dialler(config, note);
  const leaves = new SiteCache(config);
  const failed = createErrorReporter(note);
  const deps = { dialler, access, leaves, failed };
  const http = httpProxy(deps);
  const serve = async (socket: Socket): Promise<void> => {
    socket.setTimeout(SILENT_MS, () => socket.destroy());
    if (socket.readableLength === 0) await once(socket, 'readable');
    const first: unknown = socket.read(1);
    if (!Buffer.isBuffer(first)) return void socket.destroy();
    socket.unshift(first);
    if (first[0] === SOCKS_VERSION) await serveSocks(socket, deps);
    else http.emit('connection', socket);
    socket.setTimeout(0);
  };
  const take = (socket: Socket): void => {
    serve(socket).catch((error: unknown) => {
      const hasHungUp = socket.readableEnded || socket.destroyed;
      if (!hasHungUp) failed(error);
    });
  };
  const { port: bound } = await listenOnLoopback(port, access.users, take, note);
  const address = `${LOOPBACK}:${bound}`;
  const reached = [...(await leaves.all())];
  const text = `SOCKS 5 and HTTP proxy to ${reached.length === 0 ? 'no nodes (see xylem ls)' : reached.map((leaf) => `*.${leaf}`).join(', ')} at ${address}
  browsers   automatic proxy configuration: http://${address}/proxy.pac
  programs   https_proxy=http://${address} http_proxy=http://${address} git clone http://git.${reached[0] ?? 'example'}/...
`;
  terminal.out(
    json === true ? formatJsonOutput({ address, pacUrl: `http://${address}/proxy.pac`, sites: reached }) : text,
  );
  exitWithSignal(await dialler.interruption());
}

/** Returns an error reporter that suppresses consecutive duplicates, because browsers retry often. */
function createErrorReporter(note: (text: string) => void): (error: unknown) => void {
  let last = '';
  return (error) => {
    const text = `xylem: ${errorMessage(error)}\n`;
    if (text !== last) note(text);
    last = text;
  };
}

const PROXY_PORT = 7280;

interface ProxyFlags extends LocalPortFlags, JsonFlag {
  readonly port: string;
  readonly passwordFile?: string;
  readonly allowOrigin?: readonly string[];
}

/** Registers `xylem proxy`. */
export function addProxyCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'proxy',
    'run a local SOCKS5 and HTTP proxy, so that browsers, curl and git can reach nodes by name',
  )
    .option('--port <number>', 'port to listen on at 127.0.0.1, or 0 for any free port', String(PROXY_PORT))
    .option('--password-file <file>', 'require the password in this file (mode 0600), or - for standard input')
    .option(
      '--allow-origin <origin>',
      'allow web pages from this origin to send requests to nodes (repeatable)',
      append,
    )
    .option(...LOCAL_USERS)
    .option(...JSON_OPTION)
    .addHelpText('after', `\n${LOCAL_USERS_HELP}`)
    .action(async (options: ProxyFlags, self: Command) => {
      const users = new LocalUsers(readLocalUsers(options.localUsers));
      const { port, passwordFile, allowOrigin: origins = [] } = options;
      const password = passwordFile === undefined ? undefined : await readSecretInput(passwordFile);
      await serveProxy(
        loadClientConfig(connectionFlags(self)),
        { ...options, port: readPort(port) },
        { users, password, origins },
        terminal,
      );
    });
}
