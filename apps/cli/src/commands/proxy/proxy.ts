import { resolve } from 'node:path';
import { errorMessage, listFirst } from '@xylem/base';
import { exitWithSignal } from '@xylem/platform';
import { Option } from 'commander';
import type { Command } from 'commander';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { Dialler } from '@xylem/client/dial/dialler';
import { HIDDEN_ORIGIN } from '@xylem/client/local/hidden-origin';
import { LOOPBACK } from '@xylem/client/local/local-port';
import { LocalUsers, readLocalUsers } from '@xylem/client/local/local-users';
import { addClientCommand, append, connectionFlags } from '@xylem/client/options/common';
import { readSecretInput } from '@xylem/client/terminal/prompt';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import type { ProxyAccess } from '../../shared/local-proxy/access.ts';
import { listenAsProxy } from '../../shared/local-proxy/listener.ts';
import { SiteCache } from '../../shared/local-proxy/site-cache.ts';
import { PROXY_TARGET } from '../../shared/background/saved-file.ts';
import { removeListeners, saveListeners } from '../../shared/background/saving.ts';
import type { SavingFlags } from '../../shared/background/saving.ts';
import { LOCAL_USERS, LOCAL_USERS_HELP, readPort } from '../../shared/options/local-port-options.ts';
import type { LocalPortFlags } from '../../shared/options/local-port-options.ts';

const MAX_NAMED_SITES = 10;

/** Serves SOCKS 5 and HTTP on one loopback port until interrupted. Rejects with a CommandError on failure. */
async function serveProxy(
  config: ClientConfig,
  { port, json }: { readonly port: number } & JsonFlag,
  access: ProxyAccess,
  terminal: Terminal,
  hooks: readonly DialHooks[],
): Promise<void> {
  const note = (text: string): void => terminal.note(nameProfileInRemedies(text, config.identityDir));
  const dialler = new Dialler(config, note, { hooks });
  const leaves = new SiteCache(config);
  const failed = createErrorReporter(note);
  const deps = { dialler, access, leaves, failed };
  const { port: bound } = await listenAsProxy(port, deps, note);
  const address = `${LOOPBACK}:${bound}`;
  const reached = [...(await leaves.all())];
  const patterns = reached.map((leaf) => `*.${leaf}`);
  const text = `SOCKS 5 and HTTP proxy to ${reached.length === 0 ? 'no nodes (see xylem ls)' : listFirst(patterns, MAX_NAMED_SITES)} at ${address}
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

interface ProxyFlags extends LocalPortFlags, SavingFlags, JsonFlag {
  readonly port: string;
  readonly passwordFile?: string;
  readonly allowOrigin?: readonly string[];
}

async function saveProxy(self: Command, flags: ProxyFlags, terminal: Terminal): Promise<void> {
  if (flags.passwordFile === '-')
    throw new CommandError(STATUS.usage, 'a saved proxy reads its password at every start; name a file instead of -');
  const passwordFile = flags.passwordFile && resolve(flags.passwordFile);
  if (passwordFile !== undefined) await readSecretInput(passwordFile);
  const access = { localUsers: readLocalUsers(flags.localUsers), passwordFile, allowOrigin: flags.allowOrigin };
  await saveListeners(self, [{ local: readPort(flags.port), target: PROXY_TARGET, ...access }], terminal);
}

export function addProxyCommand(program: Command, terminal: Terminal, hooks: readonly DialHooks[]): void {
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
    .option('--save', 'save these settings for xylem up to run, and exit')
    .addOption(new Option('--remove', 'remove the saved proxy').conflicts('save'))
    .option(...JSON_OPTION)
    .addHelpText('after', `\n${LOCAL_USERS_HELP}`)
    .action(async (options: ProxyFlags, self: Command) => {
      if (options.remove === true) return removeListeners(self, [PROXY_TARGET], terminal);
      // Only warn, so that an existing service that passes this value still starts.
      if (options.allowOrigin?.includes(HIDDEN_ORIGIN) === true)
        terminal.note(
          'warning: --allow-origin null has no effect, because any page can send that origin; use xylem forward for such pages\n',
        );
      if (options.save === true) return saveProxy(self, options, terminal);
      const users = new LocalUsers(readLocalUsers(options.localUsers));
      const { port, passwordFile, allowOrigin: origins = [] } = options;
      const password = passwordFile === undefined ? undefined : await readSecretInput(passwordFile);
      await serveProxy(
        loadClientConfig(connectionFlags(self)),
        { ...options, port: readPort(port) },
        { users, password, origins },
        terminal,
        hooks,
      );
    });
}
