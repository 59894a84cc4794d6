import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { formatHostPort, parseHostPort } from '@xylem/net';
import { formatApproximateDuration } from '@xylem/status';
import {
  EnrolmentError,
  ACCESS_TOKEN_FILE,
  isCaPin,
  logIn,
  logOut,
  fetchUnverifiedRoot,
  fetchPinnedRoot,
  formatCaPin,
  fetchLoginMethods,
} from '@xylem/api';
import { KeyFileError, hasIdentity, readIdentityDirectory } from '@xylem/pki';
import type { EnrolmentAddress, Secret } from '@xylem/pki';
import type { LoginMethods, LoginProof, MfaPrompt } from '@xylem/api';
import { IdTokenError } from '@xylem/api/workloads';
import { Option } from 'commander';
import type { Command } from 'commander';
import { writeClientFile, readClientFile } from '../../client/client-file.ts';
import type { RememberedLogin } from '../../client/client-file.ts';
import type { CachedNames } from '../../client/name-cache.ts';
import { fetchNames, proxyTo } from '../../client/root-proxy-client.ts';
import { CODE_FILE_HELP, createMfaPrompt } from '../../client/second-factor.ts';
import { configDirectory } from '../../client/config.ts';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import { DEFAULT_DOMAIN, append } from '../options.ts';
import { withProgress } from '../../terminal/progress.ts';
import { promptSecret, promptYesNo, canPrompt, canPromptSecret, readSecretInput } from '../../terminal/prompt.ts';
import type { Terminal } from '../../terminal/terminal.ts';
import { githubActionsEnvironment, lacksLocalBrowser } from '../../terminal/config.ts';
import { approvalInBrowser } from './device-login.ts';
import { browserSignOn } from './single-sign-on.ts';
import { readUserName } from '../admin/users.ts';
import { AUDIENCE_OPTION, obtainWorkloadProof } from './workload-login.ts';
import type { WorkloadLoginFlags } from './workload-login.ts';

export interface LoginCommandOptions {
  /** Addresses of root proxies or their load balancers, tried in order. They are saved for later commands. */
  readonly root: readonly string[];
  /** `--access`: the addresses that later commands use instead of `root`. */
  readonly access?: readonly string[] | undefined;
  /** User name, if one is known before the login. */
  readonly user: string | undefined;
  /** How the user authenticates. The default is a password if `user` is set, and otherwise single sign-on. */
  readonly method?: 'device' | 'workload' | undefined;
  readonly pin: string | undefined;
  readonly directory: string;
  readonly domain: string;
}

/** The user interaction that a login needs. */
export interface LoginPrompts {
  readonly note: (text: string) => void;
  readonly password: () => Promise<Secret<string>>;
  readonly secondFactor: MfaPrompt;
  readonly workload: () => Promise<LoginProof>;
  readonly singleSignOn: (provider: NonNullable<LoginMethods['oidc']>) => LoginProof;
  /** Whether single sign-on should be approved on another device, because this machine has no browser. */
  readonly prefersDevice: boolean;
  /** Asks the user to confirm the CA pin. Undefined if there is no terminal to prompt on. */
  readonly confirmPin: ((pin: string) => Promise<boolean>) | undefined;
}

/** Timeout for the optional node listing after a login. */
const LIST_TIMEOUT_MS = 3_000;
const MAX_LISTED = 5;
/** The error codes of a registry that is too old for device login, or has it turned off. */
const NO_DEVICE_LOGIN: ReadonlySet<string> = new Set(['unknown', 'device-login-off']);

/** Logs in, saves the credentials and returns the confirmation message. Rejects with a CommandError. */
async function loginUser(options: LoginCommandOptions, ports: LoginPrompts): Promise<string> {
  const directory = resolve(options.directory);
  const addresses = options.root.map(parseRootAddress);
  // Reject a mistyped --access before the password is sent.
  for (const address of options.access ?? []) parseRootAddress(address);
  const { domain } = options;
  try {
    const trust = await establishTrust(options, addresses, directory, ports);
    const proof = await obtainLoginProof(options, addresses, trust, ports);
    const challenged = Promise.withResolvers<void>();
    const promptMfa: MfaPrompt = async (...args) => {
      challenged.resolve();
      await progress;
      return ports.secondFactor(...args);
    };
    const attempt = (chosen: LoginProof) => logIn({ directory, addresses, domain, trust, proof: chosen, promptMfa });
    const pending =
      proof.kind === 'singleSignOn' && ports.prefersDevice
        ? attempt(approvalInBrowser(options.root[0] ?? '', undefined, ports.note)).catch((error: unknown) => {
            if (!(error instanceof EnrolmentError && NO_DEVICE_LOGIN.has(error.code))) throw error;
            return attempt(proof);
          })
        : attempt(proof);
    // Clear the progress line before showing a prompt.
    const progress: Promise<unknown> = withProgress('logging in', Promise.race([pending, challenged.promise]));
    const [login] = await Promise.all([pending, progress]);
    const { user, method, access: root = options.root } = options;
    const remembered = method === undefined ? { user, oidc: user === undefined } : { user: undefined, oidc: false };
    writeClientFile(directory, { root, domain, ...remembered, pin: formatCaPin(trust) });
    const { notAfterMs } = login.facts;
    const config = { root, isRootGiven: true, domain, identityDir: directory, timeoutMs: LIST_TIMEOUT_MS };
    const nodes = await fetchNames(config).then(
      (names) => `\n${names.nodes.length === 0 ? describeWithoutNodes(names) : nodesText(names.nodes)}`,
      () => '',
    );
    const left = formatApproximateDuration(notAfterMs - Date.now());
    return `logged in as ${login.user} for ${left}, until ${timeText(notAfterMs)}; certificate, key and access token are in ${directory}${nodes}\n`;
  } catch (error) {
    throw toLoginError(error);
  }
}

function describeWithoutNodes({ networks }: CachedNames): string {
  return networks.length === 0
    ? 'no nodes are available to you yet'
    : 'to see the networks that you can reach: xylem ls';
}

function parseRootAddress(text: string): EnrolmentAddress {
  const parsed = parseHostPort(text);
  if (parsed !== undefined && parsed.port > 0) return { ...parsed, via: proxyTo(text) };
  throw new CommandError(
    STATUS.usage,
    `invalid address ${JSON.stringify(text)}; write host:port, for example root.example:7200`,
  );
}

/**
 * Returns the CA certificates to trust, established by the pin, by an earlier login, or by asking the user to confirm
 * the pin.
 */
async function establishTrust(
  { pin, domain }: LoginCommandOptions,
  addresses: readonly EnrolmentAddress[],
  directory: string,
  { note, confirmPin }: LoginPrompts,
): Promise<string> {
  if (pin !== undefined) {
    if (!isCaPin(pin))
      throw new CommandError(
        STATUS.usage,
        'invalid --pin; expected sha256: followed by 64 hex digits, as printed by xylem users add',
      );
    return fetchPinnedRoot(addresses, domain, pin);
  }
  if (hasIdentity(directory)) return readIdentityDirectory(directory).material.ca;
  const root = await fetchUnverifiedRoot(addresses, domain);
  const shown = formatCaPin(root);
  if (confirmPin === undefined) {
    throw new CommandError(
      STATUS.usage,
      'cannot verify the root cluster without a CA pin; add --pin sha256:..., which xylem server, users add, api-keys add and workload-rules add print',
    );
  }
  note(`the root cluster at ${addresses.map(formatHostPort).join(', ')} presented this CA pin:\n  ${shown}\n`);
  if (await confirmPin(shown)) return root;
  throw new CommandError(
    STATUS.denied,
    'login cancelled: the CA pin was not confirmed; ask an administrator for the pin',
  );
}

async function obtainLoginProof(
  { user, domain, method, root }: LoginCommandOptions,
  addresses: readonly EnrolmentAddress[],
  trust: string,
  ports: LoginPrompts,
): Promise<LoginProof> {
  if (method === 'workload') return ports.workload();
  if (method === 'device') return approvalInBrowser(root[0] ?? '', user, ports.note);
  if (user !== undefined) return { kind: 'password', user, password: await ports.password() };
  const { oidc } = await fetchLoginMethods(addresses, domain, trust);
  if (oidc === undefined) {
    throw new CommandError(
      STATUS.usage,
      'single sign-on is not configured for this root cluster; log in with --user NAME',
    );
  }
  return ports.singleSignOn(oidc);
}

function nodesText(nodes: readonly string[]): string {
  const shown = nodes.slice(0, MAX_LISTED).join(', ');
  return `available nodes: ${shown}${nodes.length > MAX_LISTED ? ` and ${nodes.length - MAX_LISTED} more: xylem ls` : ''}`;
}

/** Formats a time in the local time zone. */
function timeText(ms: number): string {
  return new Date(ms).toLocaleString('en-GB', { weekday: 'long', hour: '2-digit', minute: '2-digit' });
}

/** Logs out and returns the confirmation message. Rejects with a CommandError if the login could not be revoked. */
async function logOutUser(directory: string): Promise<string> {
  const outcome = await logOut(directory, proxyTo);
  switch (outcome.kind) {
    case 'nobody':
      return 'you were not logged in\n';
    case 'ended':
      return `logged out: revoked the login and deleted its keys from ${directory}\n`;
    case 'untold': {
      const { identity, notAfterMs, detail } = outcome;
      const until = new Date(notAfterMs).toISOString();
      throw new CommandError(
        STATUS.unavailable,
        `deleted the keys from ${directory}, but could not notify the root cluster (${detail}); ` +
          `copies of the keys would work until ${until}; to revoke them, ask an administrator to run: xylem identities revoke ${identity}`,
      );
    }
  }
}

/**
 * Returns the current login's access token, for `xylem login --print-token`. Throws a CommandError if there is none.
 */
function readAccessToken(directory: string): string {
  try {
    return `${readFileSync(join(directory, ACCESS_TOKEN_FILE), 'utf8').trim()}\n`;
  } catch (error) {
    throw new CommandError(STATUS.usage, `no access token in ${directory}; log in first: xylem login`, {
      cause: error,
    });
  }
}

function toLoginError(error: unknown): unknown {
  if (error instanceof KeyFileError) return new CommandError(STATUS.usage, error.message, { cause: error });
  if (error instanceof IdTokenError)
    return new CommandError(error.isTemporary ? STATUS.temporary : STATUS.usage, error.message, { cause: error });
  if (!(error instanceof EnrolmentError)) return error;
  if (error.code === 'unknown') {
    const text = 'the registry is too old for this login method; upgrade it, or log in with --user NAME or --oidc';
    return new CommandError(STATUS.usage, text, { cause: error });
  }
  const text = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}

interface LoginFlags extends WorkloadLoginFlags {
  readonly root?: readonly string[];
  readonly access?: readonly string[];
  readonly user?: string;
  readonly oidc?: boolean;
  readonly device?: boolean;
  readonly browser: boolean;
  readonly reauthenticate?: boolean;
  readonly pin?: string;
  readonly passwordFile?: string;
  readonly codeFile?: string;
  readonly identityDir?: string;
  readonly domain?: string;
  readonly printToken?: boolean;
}

/** Returns an option that only workloads use, and that therefore excludes the options for people. */
function workloadOption(flags: string, description: string): Option {
  return new Option(flags, description).conflicts(['user', 'oidc', 'device', 'passwordFile']);
}

/** Registers `xylem login` and `xylem logout`. */
export function addLoginCommands(program: Command, terminal: Terminal): void {
  program
    .command('login')
    .description('log in to a root cluster; options default to those of your last login')
    .option(
      '--root <host:port>',
      'address of a root proxy or its load balancer (port 7200); repeat to add fallbacks',
      append,
    )
    .addOption(
      new Option('--access <host:port>', 'root proxy address to save for later commands').argParser(append).hideHelp(),
    )
    .option('--user <name>', 'log in as this user with a password')
    .option('--oidc', 'log in with single sign-on')
    .addOption(
      new Option(
        '--device',
        'print a link and a code, and wait until you approve the login in the web UI on any device',
      ).conflicts(['oidc', 'passwordFile', 'codeFile', 'reauthenticate']),
    )
    .option('--reauthenticate', 'make the single sign-on provider authenticate you again, including your second factor')
    .option(
      '--no-browser',
      'print the single sign-on URL instead of opening a browser; you can open the URL on another machine',
    )
    .option('--pin <pin>', 'CA pin (sha256:...) printed by xylem users add; required only for the first login')
    .option('--password-file <file>', 'read the password from a file with mode 0600, or - for standard input')
    .option('--code-file <file>', CODE_FILE_HELP)
    .addOption(
      workloadOption(
        '--id-token-file <file>',
        "log in with a workload's OIDC ID token from a file with mode 0600, or - for standard input",
      ),
    )
    .addOption(workloadOption(...AUDIENCE_OPTION).conflicts('idTokenFile'))
    .addOption(
      workloadOption('--service-account <name>', 'service account to log in as, if the ID token matches several'),
    )
    .addOption(
      workloadOption(
        '--api-key-file <file>',
        "log in with a service account's API key from a file with mode 0600, or - for standard input",
      ).conflicts(['idTokenFile', 'audience', 'serviceAccount']),
    )
    .option('--identity-dir <directory>', 'directory in which to store your credentials (default: ~/.config/xylem)')
    .option('--domain <name>', `trust domain (default: ${DEFAULT_DOMAIN})`)
    .option('--print-token', 'print the access token of the current login and exit')
    .action((_: unknown, self: Command) => runLogin(self.optsWithGlobals<LoginFlags>(), terminal));
  addLogoutCommand(program, terminal);
}

async function runLogin(flags: LoginFlags, terminal: Terminal): Promise<void> {
  const note = (text: string): void => terminal.note(text);
  const directory = flags.identityDir ?? configDirectory();
  if (flags.printToken === true) return terminal.out(readAccessToken(directory));
  const { user, ...where } = applyLastLoginDefaults(flags, directory);
  const done = await loginUser(
    { ...where, user, directory, access: flags.access },
    {
      note,
      password: () => readLoginPassword(flags, user ?? '', note),
      workload: () => obtainWorkloadProof(flags, where.root[0] ?? ''),
      secondFactor: createMfaPrompt(note, flags.codeFile),
      singleSignOn: (provider) =>
        browserSignOn({ provider, note, browser: flags.browser, reauthenticate: flags.reauthenticate }),
      prefersDevice: flags.browser && flags.reauthenticate !== true && canPrompt() && lacksLocalBrowser(),
      confirmPin: canPrompt() ? () => promptYesNo('does it match the pin from your administrator?', note) : undefined,
    },
  );
  terminal.note(done);
}

function addLogoutCommand(program: Command, terminal: Terminal): void {
  program
    .command('logout')
    .description('revoke your login and delete its certificate, keys and access token')
    .option('--identity-dir <directory>', 'directory that contains your credentials (default: ~/.config/xylem)')
    .action(async (_: unknown, self: Command) => {
      terminal.note(await logOutUser(self.optsWithGlobals<LoginFlags>().identityDir ?? configDirectory()));
    });
}

/** Fills in missing options from the last login. Throws a CommandError if required ones are still missing. */
function applyLastLoginDefaults(flags: LoginFlags, directory: string): Omit<LoginCommandOptions, 'directory'> {
  const last = readClientFile(directory);
  if ((flags.root ?? last.root).length === 0) {
    const line = 'xylem login --root HOST:7200 --user NAME --pin sha256:...';
    throw new CommandError(STATUS.usage, `for your first login, run the command printed by "xylem users add": ${line}`);
  }
  const { name, method } = chooseLoginMethod(flags, last);
  // Prefer the stored CA certificates to the saved pin, which a CA rotation may have made obsolete.
  const lastPin = flags.root === undefined && !hasIdentity(directory) ? last.pin : undefined;
  return {
    root: flags.root ?? last.root,
    domain: flags.domain ?? last.domain ?? DEFAULT_DOMAIN,
    pin: flags.pin ?? lastPin,
    user: name === undefined ? undefined : readUserName(name),
    method,
  };
}

/**
 * Chooses how to log in, and as whom. Without options or an earlier login, a GitHub Actions job presents its ID
 * token, and a user at a terminal approves the login in the web UI.
 */
function chooseLoginMethod(
  flags: LoginFlags,
  last: RememberedLogin,
): { readonly name: string | undefined; readonly method: LoginCommandOptions['method'] } {
  if ((flags.idTokenFile ?? flags.apiKeyFile ?? flags.serviceAccount ?? flags.audience) !== undefined)
    return { name: undefined, method: 'workload' };
  if (flags.device === true) return { name: flags.user, method: 'device' };
  const isOidc = flags.oidc ?? (flags.user === undefined && last.oidc);
  const name = flags.user ?? (isOidc ? undefined : last.user);
  if ((name === undefined) === isOidc) return { name, method: undefined };
  const problem = 'specify either --user NAME or --oidc';
  if (isOidc || flags.passwordFile !== undefined) throw new CommandError(STATUS.usage, problem);
  if (githubActionsEnvironment() !== undefined) return { name, method: 'workload' };
  if (canPrompt()) return { name, method: 'device' };
  throw new CommandError(STATUS.usage, `${problem}, or add --device to log in with a code without a terminal`);
}

async function readLoginPassword(
  { passwordFile }: LoginFlags,
  user: string,
  note: (text: string) => void,
): Promise<Secret<string>> {
  if (passwordFile !== undefined) return readSecretInput(passwordFile);
  if (canPromptSecret()) return promptSecret(`password for ${user}`, note);
  throw new CommandError(STATUS.usage, 'cannot prompt for a password without a terminal; add --password-file');
}
