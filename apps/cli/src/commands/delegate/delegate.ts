/** `xylem delegate`: short-lived logins with limited access, for scripts and other programs. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { MAX_DELEGATED_TARGETS, createDelegation, logOut, requestDelegations } from '@xylem/api';
import type { DelegationCreation } from '@xylem/api';
import { errorMessage, escapeUnprintable, formatTarget, isName, parseDuration } from '@xylem/base';
import type { Delegation } from '@xylem/base';
import { toRegistryRequestError } from '@xylem/client/cluster/registry-error';
import { openIdentity, proxyTo, fetchNames } from '@xylem/client/cluster/root-proxy-client';
import { completeNodeName } from '@xylem/client/cluster/short-names';
import { addClientCommand, append, connectionFlags } from '@xylem/client/options/common';
import { clientFile } from '@xylem/client/profiles/client-file';
import { loadClientConfig, loadTransportSettings } from '@xylem/client/profiles/config';
import { serviceEnvironment } from '@xylem/client/terminal/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { runInForeground } from '@xylem/client/terminal/foreground';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { makePrivateDirectory, writeKeyFile } from '@xylem/pki';
import { makeDirectory } from '@xylem/platform';
import { summarizeDelegatedTarget } from '@xylem/policy';
import { formatColumns } from '@xylem/status';
import type { Command } from 'commander';
import { stringify } from 'yaml';
import { findTemporaryDirectory } from '@xylem/client/host/temporary-directory';
import { readControlEndpoint } from '@xylem/client/background/control';
import { selfCommand } from '@xylem/client/host/self-command';
import { DELEGATED_VARIABLE, holdsDelegatedLogin } from '@xylem/client/profiles/delegated-login';
import { copySiteKeys } from '@xylem/client/profiles/deployment';
import { ROOT_ADDRESSES_FILE } from '@xylem/net';
import { formatDelegation, formatTime, toJson } from '../../shared/output/delegation.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface DelegateFlags extends JsonFlag {
  readonly role?: readonly string[];
  readonly database?: readonly string[];
  readonly for: string;
  readonly name?: string;
  readonly out?: string;
}

const WATCHDOG_COMMAND = 'delegate-watchdog';

const EXAMPLES = `
A program under your own account can also read your full login. Run an untrusted program under another account or in a container.

Examples:
  xylem delegate orders.berlin --role reader --for 1h --out ./login
  xylem delegate deploy@web.berlin --for 10m -- ./deploy.sh`;

export function addDelegateCommand(program: Command, terminal: Terminal): void {
  const command = addClientCommand(program, 'delegate', 'give a program a short-lived login for part of your access')
    .usage('[options] <[account@]node.site[:port]...> [-- command...]')
    .argument('<target...>')
    .option(
      '--role <name>',
      'limit the delegated login to this database role or Kubernetes group (repeatable; default: all of your current roles and groups)',
      append,
    )
    .option(
      '--database <name>',
      'limit the delegated login to this database on the node (repeatable; default: every database in which you have its roles)',
      append,
    )
    .option('--for <duration>', 'lifetime of the delegated login, which cannot outlast your own login', '1h')
    .option(
      '--name <name>',
      "name of the delegated login in the audit log and in recordings (default: the name of the command, or 'script')",
    )
    .option('--out <directory>', 'a new or empty directory for the login (default: a temporary one)')
    .option(...JSON_OPTION)
    .helpCommand(false)
    .addHelpText('after', EXAMPLES)
    .action((words: readonly string[], _: unknown, self: Command) => delegate(words, self, terminal));
  program.command(WATCHDOG_COMMAND, { hidden: true }).requiredOption('--identity-dir <directory>').action(runWatchdog);
  addClientCommand(command, 'ls', 'list your delegated logins')
    .option(...JSON_OPTION)
    .action(async ({ json }: JsonFlag, self: Command) => {
      const delegations = await request(loadLogin(self));
      terminal.out(
        json === true ? formatJsonOutput({ delegations: delegations.map(toJson) }) : formatList(delegations),
      );
    });
  addClientCommand(command, 'rm <id-or-name>', 'revoke delegated logins, and close their connections').action(
    async (text: string, _: unknown, self: Command) => {
      const config = loadLogin(self);
      const all = await request(config);
      const ids = all.flatMap(({ id, name }) => (name === text ? id : []));
      if (ids.length === 0)
        ids.push(
          expandIdPrefix(
            text,
            all.map(({ id }) => id),
            'delegated login',
            'xylem delegate ls',
          ),
        );
      for (const id of ids) await request(config, id).then(() => terminal.out(`revoked the delegated login ${id}\n`));
    },
  );
}

async function delegate(words: readonly string[], self: Command, terminal: Terminal): Promise<void> {
  const flags = self.opts<DelegateFlags>();
  const typed = self.parent?.args ?? [];
  const command = typed.includes('--') ? typed.slice(typed.indexOf('--') + 1) : [];
  const config = loadLogin(self);
  const wanted = await readRequest(config, words.slice(0, words.length - command.length), flags, command[0]);
  if (command.length > 0 && flags.out !== undefined)
    throw new CommandError(
      STATUS.usage,
      '--out cannot be used with a command, because the delegated login is deleted when the command exits; leave out --out',
    );
  const directory = prepareDirectory(flags.out);
  const remove = (): void =>
    flags.out === undefined ? rmSync(directory, { recursive: true, force: true }) : undefined;
  const { user, delegation, mfaUntilMs, warnings } = await createDelegation(
    config.identityDir,
    directory,
    wanted,
    proxyTo,
  ).catch((error: unknown) => {
    remove();
    return explain(error, true);
  });
  copySiteKeys(config.identityDir, directory);
  const { mode: transport } = loadTransportSettings(connectionFlags(self));
  writeKeyFile(clientFile(directory), stringify({ root: config.root, domain: config.domain, transport }));
  const learned = join(config.identityDir, ROOT_ADDRESSES_FILE);
  if (existsSync(learned)) copyFileSync(learned, join(directory, ROOT_ADDRESSES_FILE));
  const watchdog = command.length > 0 ? startWatchdog(directory, terminal) : undefined;
  if (mfaUntilMs !== undefined)
    terminal.note(
      `xylem: because your second factor verification expires, the delegated login can open connections only until ${formatTime(mfaUntilMs)}\n`,
    );
  terminal.note(warningLines(warnings));
  await warnOfUnlistedTargets(config, delegation, terminal);
  if (command.length === 0) {
    terminal.out(formatDelegation(user, delegation, flags.json, { directory }));
    return terminal.note(`use it with: XYLEM_IDENTITY_DIR=${shellCommand([directory])} xylem ls\n`);
  }
  if (readControlEndpoint() !== undefined)
    terminal.note('warning: the names, saved forwards and proxy of xylem up give every program your full access\n');
  try {
    process.exitCode = await runInForeground(command, {
      ...serviceEnvironment(),
      XYLEM_PROFILE: undefined,
      XYLEM_CONFIG: undefined,
      XYLEM_ADMIN_DIR: undefined,
      XYLEM_IDENTITY_DIR: directory,
      [DELEGATED_VARIABLE]: directory,
      // Ansible names its shared connections by host and account, and would reuse those of the full login.
      ANSIBLE_SSH_CONTROL_PATH_DIR: directory,
    });
  } finally {
    await request(config, delegation.id).catch((error: unknown) =>
      terminal.note(`xylem: the delegated login ${delegation.id} was not revoked: ${errorMessage(error)}\n`),
    );
    remove();
    watchdog?.kill();
  }
}

/**
 * Starts a watchdog process that revokes the delegated login when the watchdog's standard input closes. That happens
 * even if this process is killed.
 */
function startWatchdog(directory: string, terminal: Terminal): ChildProcess {
  const [program, ...args] = [...selfCommand(), WATCHDOG_COMMAND, `--identity-dir=${directory}`];
  return spawn(program, args, { detached: true, windowsHide: true, stdio: ['pipe', 'ignore', 'ignore'] }).on(
    'error',
    (error) => terminal.note(`warning: the delegated login stays valid if xylem is killed: ${errorMessage(error)}\n`),
  );
}

async function runWatchdog({ identityDir }: { readonly identityDir: string }): Promise<void> {
  await once(process.stdin.resume(), 'end');
  if (!holdsDelegatedLogin(identityDir)) return;
  await logOut(identityDir, proxyTo);
  rmSync(identityDir, { recursive: true, force: true });
}

/** Warns about targets that are missing from the node list, because a wildcard rule also allows a mistyped name. */
async function warnOfUnlistedTargets(config: ClientConfig, { scope }: Delegation, terminal: Terminal): Promise<void> {
  const names = await fetchNames(config).catch(() => undefined);
  if (names === undefined) return;
  for (const target of scope) {
    if (new Map(names.ports).get(`${target.node}.${target.leaf}`)?.includes(target.port) !== true)
      terminal.note(`xylem: xylem ls does not list ${formatTarget(target)}; check the name and port\n`);
  }
}

async function readRequest(
  config: ClientConfig,
  targets: readonly string[],
  flags: DelegateFlags,
  program = '',
): Promise<Omit<DelegationCreation, 'request'>> {
  const refuse = (message: string): never => {
    throw new CommandError(STATUS.usage, message);
  };
  const durationMs = parseDuration(flags.for) ?? 0;
  const name = flags.name ?? basename(program).toLowerCase().split('.').find(isName) ?? 'script';
  if (durationMs < 1_000) refuse(`invalid --for ${JSON.stringify(flags.for)}; use a duration such as 30m or 8h`);
  if (!isName(name)) refuse(`invalid --name ${JSON.stringify(name)}; use up to 63 characters of a-z, 0-9 and -`);
  if (targets.length === 0 || targets.length > MAX_DELEGATED_TARGETS)
    refuse(`a delegated login needs 1 to ${MAX_DELEGATED_TARGETS} nodes, but ${targets.length} were given`);
  if (targets.some((text) => text.includes('@')) && (flags.role ?? flags.database) !== undefined)
    refuse(
      '--role and --database apply to every node, so they cannot be combined with account@node; to limit the role on one node, write role@node',
    );
  const scope = new Map<string, DelegationCreation['scope'][number]>();
  for (const text of targets) {
    const [, account, host = '', port = ''] = /^(?:(.+)@)?(.*?)(:[^:]*)?$/s.exec(text) ?? [];
    const target = readTarget(`${await completeNodeName(config, host)}${port}`);
    const earlier = scope.get(formatTarget(target))?.privileges ?? [];
    const limits =
      account === undefined
        ? { privileges: flags.role?.slice(), databases: flags.database?.slice() }
        : { privileges: [...earlier, account] };
    scope.set(formatTarget(target), { ...target, ...limits });
  }
  return { name, durationMs, scope: [...scope.values()] };
}

/** Creates the delegated login's directory. Refuses a non-empty directory, which may contain another login. */
function prepareDirectory(out: string | undefined): string {
  const directory = out === undefined ? mkdtempSync(join(findTemporaryDirectory(), 'xylem-delegate-')) : resolve(out);
  makeDirectory(directory, 0o700);
  if (readdirSync(directory).length > 0)
    throw new CommandError(STATUS.usage, `${directory} is not empty; delete it, or name another with --out`);
  makePrivateDirectory(directory);
  return directory;
}

function loadLogin(command: Command): ClientConfig {
  const config = loadClientConfig(connectionFlags(command));
  openIdentity(config).close();
  return config;
}

function request({ identityDir }: ClientConfig, revoke?: string): Promise<readonly Delegation[]> {
  return requestDelegations(identityDir, proxyTo, revoke).catch((error: unknown) =>
    explain(error, revoke !== undefined),
  );
}

function explain(error: unknown, isChange: boolean): never {
  throw toRegistryRequestError(error, isChange ? 'delegate ls' : undefined);
}

function formatList(delegations: readonly Delegation[]): string {
  const rows = delegations.map(({ id, name, untilMs, scope }) => [
    id,
    name,
    formatTime(untilMs),
    escapeUnprintable(scope.map(summarizeDelegatedTarget).join('; ')),
  ]);
  return rows.length === 0
    ? 'no delegated logins\n'
    : `${formatColumns([['ID', 'NAME', 'UNTIL', 'ACCESS'], ...rows]).join('\n')}\n`;
}
