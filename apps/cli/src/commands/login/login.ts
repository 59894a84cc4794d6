import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseHostPort } from '@xylem/net';
import { formatApproximateDuration } from '@xylem/status';
import { EnrolmentError, ACCESS_TOKEN_FILE, authenticate, formatCaPin, fetchLoginMethods } from '@xylem/api';
import { KeyFileError, hasIdentity } from '@xylem/pki';
import type { EnrolmentAddress, Secret } from '@xylem/pki';
import type { LoginProof, LoginSigner, MfaPrompt, StoredLogin } from '@xylem/api';
import { IdTokenError } from '@xylem/api/workloads';
import { Option } from 'commander';
import type { Command } from 'commander';
import { readClientFile, saveTransportMode } from '@xylem/client/profiles/client-file';
import type { RememberedLogin } from '@xylem/client/profiles/client-file';
import { escapeUnprintable, listFirst } from '@xylem/base';
import { AccessService } from '@xylem/wire/access';
import { cacheNames } from '@xylem/client/cluster/name-cache';
import type { CachedNames } from '@xylem/client/cluster/name-cache';
import { createRequestablePortFinder } from '@xylem/client/cluster/requestable-nodes';
import { proxyTo, withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { CODE_FILE_HELP, createMfaPrompt } from '@xylem/client/access/second-factor';
import type { ConnectionFlags } from '@xylem/client/profiles/config';
import { readDeploymentPins } from '@xylem/client/profiles/deployment';
import { setPinOnFirstUse } from '@xylem/client/profiles/known-sites';
import { learnAddresses, resetAddresses } from '@xylem/client/profiles/learned-addresses';
import {
  listProfiles,
  missingProfileError,
  nameProfileInRemedies,
  profileExists,
} from '@xylem/client/profiles/profiles';
import type { LoginSelection } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { DEFAULT_DOMAIN, append, connectionFlags } from '@xylem/client/options/common';
import { withProgress } from '@xylem/client/terminal/progress';
import { promptSecret, canPrompt, canPromptSecret, readSecretInput } from '@xylem/client/terminal/prompt';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { githubActionsEnvironment, lacksLocalBrowser } from '@xylem/client/terminal/config';
import { rememberSigningKey, signWithNewKey, signWithRememberedKey } from '../../shared/login/signing-key.ts';
import { changeProfiles } from '../../shared/login/standard-directory.ts';
import { approvalInBrowser } from './device-login.ts';
import { chooseDestination, confirmDestination, exposeLogin, saveLogin } from './login-destination.ts';
import { chooseLoginAddress, servesLogins } from './login-port.ts';
import { establishTrust } from './login-trust.ts';
import type { TrustedDeployment } from './login-trust.ts';
import { browserSignOn } from './single-sign-on.ts';
import { AUDIENCE_OPTION, obtainWorkloadProof } from '../../shared/login/workload-login.ts';
import type { WorkloadLoginFlags } from '../../shared/login/workload-login.ts';
import { readUserName } from '../../shared/options/user-name.ts';
import { selectOwnLogin } from '../../shared/login/own-login.ts';

interface LoginCommandOptions extends TrustedDeployment {
  /** Addresses of root proxies or their load balancers, tried in order. They are saved for later commands. */
  readonly root: readonly string[];
  /** User name, if one is known before the login. */
  readonly user: string | undefined;
  /** How the user authenticates. The default is a password if `user` is set, and otherwise single sign-on. */
  readonly method?: 'device' | 'workload' | undefined;
  readonly directory: string;
}

interface LoginPrompts {
  readonly note: (text: string) => void;
  readonly password: () => Promise<Secret<string>>;
  readonly secondFactor: MfaPrompt;
  readonly sign: LoginSigner | undefined;
  readonly workload: () => Promise<LoginProof>;
  readonly singleSignOn: () => LoginProof;
  /**
   * Whether the user should approve the login on another device, because this machine has no browser for single
   * sign-on.
   */
  readonly prefersDevice: boolean;
}

const LIST_TIMEOUT_MS = 3_000;
const MAX_LISTED = 5;

/** Logs in, and resolves with a function that stores the credentials in a directory. */
async function loginUser(
  options: LoginCommandOptions,
  ports: LoginPrompts,
): Promise<(directory: string) => StoredLogin> {
  const { directory, addresses, domain, trust } = options;
  const proof = await obtainLoginProof(options, ports);
  const challenged = Promise.withResolvers<void>();
  const promptMfa: MfaPrompt = async (...args) => {
    challenged.resolve();
    await progress;
    return ports.secondFactor(...args);
  };
  const sign: LoginSigner = async (login) => {
    challenged.resolve();
    await progress;
    return ports.sign?.(login);
  };
  const attempt = (chosen: LoginProof) =>
    authenticate({ directory, addresses, domain, trust, proof: chosen, promptMfa, sign });
  const pending =
    proof.kind === 'singleSignOn' && ports.prefersDevice
      ? attempt(approvalInBrowser(options.root[0] ?? '', undefined, ports.note)).catch((error: unknown) => {
          if (!(error instanceof EnrolmentError && error.code === 'device-login-off')) throw error;
          return attempt(proof);
        })
      : attempt(proof);
  // Clear the progress line before showing a prompt.
  const progress: Promise<unknown> = withProgress('logging in', Promise.race([pending, challenged.promise]));
  const [login] = await Promise.all([pending, progress]);
  return login;
}

/**
 * Refreshes the cache of node names, and returns a short list of nodes grouped by state. Returns an empty string if no
 * root proxy responds.
 */
async function describeNodes(identityDir: string, root: readonly string[], domain: string): Promise<string> {
  const config = { root, isRootGiven: false, domain, identityDir, timeoutMs: LIST_TIMEOUT_MS };
  const response = await withRootProxy(config, (proxy) =>
    proxy.unary(AccessService.listNodes, { leaf: '', includeRequestable: true }, LIST_TIMEOUT_MS),
  ).catch(() => undefined);
  if (response === undefined) return '';
  await learnAddresses(config, response.addressStatement ?? '').catch(() => undefined);
  resetAddresses(identityDir, root);
  const names = cacheNames(config, response);
  if (names.nodes.length === 0) return `${describeWithoutNodes(names)}\n`;
  const headings = new Map<string, string>();
  const findRequestablePorts = createRequestablePortFinder(response);
  for (const { leaf, nodes } of response.leaves)
    for (const { name, ports, restriction } of nodes) {
      const isOnRequest = ports.length > 0 && findRequestablePorts({ leaf, name, ports }).length === ports.length;
      const heading = isOnRequest ? 'nodes on request' : 'available nodes';
      headings.set(`${name}.${leaf}`, restriction ? `${escapeUnprintable(restriction)} by their owners` : heading);
    }
  const groups = Map.groupBy(names.nodes, (name) => headings.get(name) ?? 'offline nodes');
  return [...groups]
    .map(([heading, nodes]) => `${heading}: ${nodesText(nodes)}\n`)
    .sort()
    .join('');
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

async function obtainLoginProof(
  { user, domain, method, root, addresses, trust }: LoginCommandOptions,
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
  return ports.singleSignOn();
}

function nodesText(nodes: readonly string[]): string {
  return `${listFirst(nodes, MAX_LISTED)}${nodes.length > MAX_LISTED ? ': xylem ls' : ''}`;
}

/** Formats a time in the local time zone. */
function timeText(ms: number): string {
  return new Date(ms).toLocaleString('en-GB', {
    weekday: 'long',
    day: 'numeric',
    month: 'long',
    hour: '2-digit',
    minute: '2-digit',
  });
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
  const text = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}

interface LoginFlags extends WorkloadLoginFlags, ConnectionFlags {
  readonly user?: string;
  readonly oidc?: boolean;
  readonly device?: boolean;
  readonly browser: boolean;
  readonly reauthenticate?: boolean;
  readonly pin?: string;
  readonly passwordFile?: string;
  readonly codeFile?: string;
  readonly signWith?: string;
  readonly sign: boolean;
  readonly pinSites?: boolean;
  readonly replace?: boolean;
  /**
   * Set when another command runs `xylem login` to renew a login. That command's addresses and transport are not saved.
   */
  readonly renew?: boolean;
  readonly printToken?: boolean;
}

/** Returns an option that only workloads use, and that therefore excludes the options for people. */
function workloadOption(flags: string, description: string): Option {
  return new Option(flags, description).conflicts(['user', 'oidc', 'device', 'passwordFile']);
}

function addLockedSiteOptions(login: Command): Command {
  return login
    .option(
      '--sign-with <file>',
      'sign this and later logins with an SSH key, to reach locked nodes; give the key, its .pub file or its certificate',
    )
    .addOption(new Option('--no-sign', 'stop signing logins').conflicts('signWith'))
    .option(
      '--pin-sites',
      "from now on, pin each locked site's key on first use, and refuse the site if its key changes",
    )
    .option('--no-pin-sites', 'stop pinning further sites on first use');
}

export function addLoginCommand(program: Command, terminal: Terminal): void {
  // The values of --root as they were typed. The parsed ones have a port even if none was given.
  const typedRoots: string[] = [];
  const login = program
    .command('login')
    .on('option:root', (text: string) => void typedRoots.push(text))
    .description('log in to a root cluster; options default to those of your last login')
    .option('--profile <name>', 'profile to log in to or add (default: the one for this deployment, or a new one)')
    .option(
      '--replace',
      'reuse the profile for a deployment with a different CA, for example after the server was reinstalled',
    )
    .addOption(new Option('--renew').hideHelp())
    .option(
      '--root <host:port>',
      'address of a root proxy or its load balancer (default port: 7200, or else 443); repeat to add fallbacks',
      append,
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
    .option('--code-file <file>', CODE_FILE_HELP);
  addLockedSiteOptions(login)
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
    .option('--identity-dir <directory>', 'directory in which to store your credentials (default: that of the profile)')
    .option('--domain <name>', `trust domain (default: ${DEFAULT_DOMAIN})`)
    .option('--print-token', 'print the access token of the current login and exit')
    .action((_: unknown, self: Command) =>
      runLogin({ ...self.opts<LoginFlags>(), ...connectionFlags(self) }, typedRoots.splice(0), terminal).catch(
        (error: unknown) => {
          throw toLoginError(error);
        },
      ),
    );
}

async function runLogin(given: LoginFlags, typedRoots: readonly string[], terminal: Terminal): Promise<void> {
  const note = (text: string): void => terminal.note(text);
  const selected = selectOwnLogin(given);
  if (given.printToken === true) return terminal.out(readAccessToken(selected.identityDir));
  const givenFile = selected.isFileGiven ? selected.file : undefined;
  const last = readClientFile(findPinnedDirectory(given, selected) ?? selected.identityDir, givenFile);
  // Reject mistyped options before connecting.
  if ((given.root ?? last.root).length === 0) throw missingAddressError(selected);
  const { name: expected } = chooseLoginMethod(given, last);
  if (expected !== undefined) readUserName(expected);

  const answers = (address: string): Promise<boolean> => servesLogins(address, given.domain ?? DEFAULT_DOMAIN);
  const chosen = await Promise.all(typedRoots.map((text) => chooseLoginAddress(text, last.root, answers)));
  const flags = chosen.length === 0 ? given : { ...given, root: chosen };
  const root = flags.root ?? last.root;
  const deployment = await trustDeployment(flags, selected, last, note);
  const planned = await chooseDestination(selected, deployment, flags);
  const { domain, trust } = deployment;
  const own = readClientFile(planned.directory, givenFile);
  const { name, method } = chooseLoginMethod(flags, own.user !== undefined || own.pin !== undefined ? own : last);
  const user = name === undefined ? undefined : readUserName(name);
  const options = { ...deployment, root, directory: planned.directory, user, method };
  const store = await loginUser(options, createLoginPrompts(flags, options, note));

  const saved = flags.renew === true && last.root.length > 0 ? last.root : root;
  const how = method === undefined ? { user, oidc: user === undefined } : { user: undefined, oidc: false };
  const save = async () => {
    const destination =
      confirmDestination(planned, deployment) ?? (await chooseDestination(selected, deployment, flags));
    const login = store(destination.directory);
    const changes = saveLogin(selected, destination, { root: saved, domain, ...how, pin: formatCaPin(trust) });
    resetAddresses(destination.directory, saved, flags.root !== undefined && flags.renew !== true);
    if (flags.signWith !== undefined || !flags.sign)
      rememberSigningKey(destination.directory, flags.signWith && resolve(flags.signWith));
    if (flags.pinSites !== undefined) setPinOnFirstUse(destination.directory, flags.pinSites);
    if (flags.renew === true) return { destination, login, changes, location: destination.directory };
    if (flags.transport !== undefined) saveTransportMode(destination.directory, flags.transport);
    return { destination, login, changes, location: exposeLogin(selected, destination, note) };
  };
  const { destination, login, changes, location } = await (planned.profile === undefined
    ? save()
    : changeProfiles(save));
  const { notAfterMs } = login.facts;
  const done = `logged in as ${login.user} for ${formatApproximateDuration(notAfterMs - Date.now())}, until ${timeText(notAfterMs)}`;
  if (flags.renew === true) return note(`${done}\n`);
  const { directory } = destination.profile ?? destination;
  const nodes = nameProfileInRemedies(await describeNodes(directory, saved, domain), directory);
  note(`${done}; certificate, key and access token are in ${location}\n${changes}${nodes}`);
}

/** Returns the directory of the profile that `--pin` identifies, unless that profile is already selected. */
function findPinnedDirectory({ pin }: LoginFlags, { named, identityDir }: LoginSelection): string | undefined {
  if (pin === undefined || named !== 'nothing' || readDeploymentPins(identityDir).includes(pin)) return undefined;
  return listProfiles().find(({ directory }) => readDeploymentPins(directory).includes(pin))?.directory;
}

function missingAddressError({ profile }: LoginSelection): CommandError {
  if (profile !== undefined && !profileExists(profile) && listProfiles().length > 0)
    return missingProfileError(profile);
  const line = 'xylem login --root HOST:7200 --user NAME --pin sha256:...';
  return new CommandError(STATUS.usage, `for your first login, run the command printed by "xylem users add": ${line}`);
}

function trustDeployment(
  flags: LoginFlags,
  { identityDir: directory }: LoginSelection,
  last: RememberedLogin,
  note: (text: string) => void,
): Promise<TrustedDeployment> {
  const root = flags.root ?? last.root;
  const known = readClientFile(directory).root;
  const isNewAddress = !root.some((address) => known.includes(address));
  // Prefer the stored CA certificates to the saved pin, which a CA rotation may have made obsolete. A pin that is not
  // recorded in the directory comes from --config, and takes precedence.
  const prefersStored = hasIdentity(directory) && readDeploymentPins(directory).includes(last.pin ?? '');
  const request = {
    addresses: root.map(parseRootAddress),
    domain: flags.domain ?? last.domain ?? DEFAULT_DOMAIN,
    fallbackDomain: flags.domain ?? DEFAULT_DOMAIN,
    pin: flags.pin ?? (flags.root === undefined && !prefersStored ? last.pin : undefined),
    directory,
    mayBeOther: isNewAddress || flags.replace === true,
  };
  // A renewal never changes the deployment.
  return establishTrust(flags.renew === true ? { ...request, pin: undefined, mayBeOther: false } : request, note);
}

function createLoginPrompts(
  flags: LoginFlags,
  { user, root, directory }: LoginCommandOptions,
  note: (text: string) => void,
): LoginPrompts {
  const remembered = flags.sign
    ? signWithRememberedKey(directory, (problem) => note(`xylem: ${problem}\n`))
    : undefined;
  return {
    note,
    sign: flags.signWith === undefined ? remembered : signWithNewKey(resolve(flags.signWith), note),
    password: () => readLoginPassword(flags, user ?? '', note),
    workload: () => obtainWorkloadProof(flags, root[0] ?? ''),
    secondFactor: createMfaPrompt(note, flags.codeFile),
    singleSignOn: () => browserSignOn({ note, browser: flags.browser, reauthenticate: flags.reauthenticate }),
    prefersDevice: flags.browser && flags.reauthenticate !== true && canPrompt() && lacksLocalBrowser(),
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
