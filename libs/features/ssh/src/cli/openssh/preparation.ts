/** Decides whether a host that ssh is about to connect to is a node, and writes its settings. */
import { lookup } from 'node:dns/promises';
import { userInfo } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { requestDefaultSshLogins } from '@xylem/api';
import { errorMessage, foldCase, formatTarget, parseTarget, foldHostName, isDnsLabel } from '@xylem/base';
import type { Target } from '@xylem/base';
import { flagArguments, loadClientConfig, loadProfileConfig } from '@xylem/client/profiles/config';
import type { ClientConfig, ConnectionFlags } from '@xylem/client/profiles/config';
import { findDelegatedLogin } from '@xylem/client/profiles/delegated-login';
import {
  findRequestedLogin,
  listProfiles,
  nameProfileInRemedies,
  profileAt,
  profileExists,
} from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { selfCommand } from '@xylem/client/host/self-command';
import { splitFullName, useTransportOf } from '@xylem/client/profiles/full-names';
import { rememberOtherHost } from './installation.ts';
import {
  bindShortName,
  findBoundProfile,
  findCachedProfiles,
  isCachedHost,
  lookUpProfiles,
  SSH_LOOKUP_TIMEOUT_MS,
} from './host-names.ts';
import type { SshSettings } from './program.ts';
import { assertLoginAllowed, sshLogin } from './certificates.ts';
import { normalizeTarget } from './node-files.ts';
import { hostFilesDirectory, REFUSAL, removeOldHostFiles, writeDefaultPort, writeHostOptions } from './host-files.ts';
import {
  certificateFirstOptions,
  certificateOptions,
  controlOptions,
  hostKeyOptions,
  routeOptions,
  userOption,
} from './options.ts';
import type { SshOption, SshSetup } from './options.ts';
import { stopOutdatedSharing } from './sharing.ts';
import { withConfigHome } from './setup.ts';
import { prepareLauncher } from './launcher.ts';
import { ANY_HOST } from './program.ts';
import type { SshProcess } from './processes.ts';

const SSH_PORT = '22';
/** Matches the ssh arguments (-i, -F, IdentityFile) that can add keys that the user's configuration does not list. */
const OTHER_KEYS_OPTION = /^-[46AaCfgKkMNnqsTtvXxYy]*[iF]|[Ii]dentity[Ff]ile/;
/** Overrides settings that the user may have for all hosts, and that would make every certificate login fail. */
const REQUIRED_OPTIONS: readonly SshOption[] = [
  ['CanonicalizeHostname', 'no'],
  ['PubkeyAuthentication', 'yes'],
];

/** The dependencies that `xylem ssh-prepare` and the resident process each provide in their own way. */
export interface PreparationContext {
  /** The ssh that is about to connect. Known only on Linux. */
  readonly ssh: SshProcess | undefined;
  readonly note: (text: string) => void;
  /** Returns what the user's own configuration sets for a host. */
  readonly readSettings: (host: string) => Promise<SshSettings>;
  /** Throws if the login is missing or has expired. */
  readonly requireLogin: (config: ClientConfig, target: string) => void | Promise<void>;
  /** Passes an account name to the ProxyCommand through a file, for names that cannot be quoted on its command line. */
  readonly saveAccount: (identityDir: string, target: string, account: string) => void;
}

/** Thrown when the resident process cannot serve a request, so that the launcher script runs the command itself. */
export class DeclinedError extends Error {}

interface Request extends PreparationContext {
  readonly host: string;
  readonly port: string;
  /** The account that ssh reports. Undefined if it is the local account, which ssh also reports when none was given. */
  readonly user: string | undefined;
  /** What the user's own configuration sets for this host. */
  readonly settings: SshSettings;
  /** Like `settings`, but without the values that the configuration sets for all hosts. */
  readonly specific: SshSettings;
}

async function readRequest(text: string, context: PreparationContext): Promise<Request | undefined> {
  const [, user, typed = '', port = ''] = /^(?:(.*)@)?([^@]+):(\d+)$/.exec(text) ?? [];
  const host = foldCase(typed);
  if (!foldHostName(host).split('.').every(isDnsLabel)) return undefined;
  const [settings, general] = await Promise.all([context.readSettings(typed), context.readSettings(ANY_HOST)]);
  const specific: SshSettings = (keyword) => (settings(keyword) === general(keyword) ? undefined : settings(keyword));
  return { ...context, host, port, user: user === userInfo().username ? undefined : user, settings, specific };
}

function isAlias({ host, settings }: Request): boolean {
  return (settings('hostname') ?? host) !== host;
}

function hasProxy(settings: SshSettings): boolean {
  return (settings('proxycommand') ?? settings('proxyjump')) !== undefined;
}

/** Reports whether ssh can reach the host without Xylem. */
async function isOtherHost(request: Request): Promise<boolean> {
  if (isAlias(request) || hasProxy(request.specific)) return true;
  const resolves = lookup(request.host).then(
    () => true,
    () => false,
  );
  return Promise.race([resolves, sleep(SSH_LOOKUP_TIMEOUT_MS, false, { ref: false })]);
}

/**
 * Returns the profile of a short name, or undefined if the name is not a node. Rejects with a CommandError if the
 * profile is ambiguous or was removed.
 */
async function findProfile(request: Request, target: Target): Promise<Profile | undefined> {
  const { note } = request;
  const host = formatTarget(target);
  const [bound, cached] = [findBoundProfile(host), findCachedProfiles(target)];
  if (isAlias(request) || (bound === undefined && cached.length === 0 && (await isOtherHost(request)))) {
    rememberOtherHost(request.host);
    return undefined;
  }
  if (bound === undefined) {
    const isCertain = cached.length === listProfiles().length;
    const profile = bindShortName(host, isCertain ? cached : await lookUpProfiles(target));
    // If the user sends all connections through a jump host, a name that does not resolve locally can still be an
    // ordinary host.
    if (profile === undefined && hasProxy(request.settings)) rememberOtherHost(request.host);
    return profile;
  }
  if (!profileExists(bound)) {
    const remedy = 'to free its names for other profiles, run: xylem ssh-config --install';
    throw new CommandError(STATUS.usage, `${host} belongs to the removed profile ${bound.name}; ${remedy}`);
  }
  for (const { name, suffix } of cached.filter((profile) => profile.name !== bound.name))
    note(`xylem: ${host} stays with profile ${bound.name}; for profile ${name}, use ${host}.${suffix}\n`);
  return bound;
}

interface Route {
  readonly setup: SshSetup;
  /** Such as `web.berlin`. */
  readonly name: string;
}

/**
 * @param printed The login that `xylem ssh-config` printed the entries for. If it is set, no other profile is
 * considered.
 */
async function findRoute(request: Request, printed: ConnectionFlags | undefined): Promise<Route | undefined> {
  const full = splitFullName(request.host);
  const parsed = parseTarget(full?.name ?? request.host);
  if (!parsed.ok) return undefined;
  const name = formatTarget(parsed.target);
  if (printed !== undefined) {
    const isKnown = full !== undefined || isCachedHost(findRequestedLogin(printed).identityDir, parsed.target);
    return isKnown || !(await isOtherHost(request)) ? { setup: loadSetup(printed), name } : undefined;
  }
  const delegated = findDelegatedLogin();
  if (delegated !== undefined && full === undefined)
    return findDelegatedRoute(request, parsed.target, delegated.directory);
  const profile = full?.profile ?? (await findProfile(request, parsed.target));
  if (profile === undefined) return undefined;
  useTransportOf(profile);
  const xylem = withConfigHome([...selfCommand(), `--profile=${profile.name}`]);
  return { setup: { config: loadProfileConfig(profile), xylem }, name };
}

/**
 * Routes a short name for a delegated login. The name is neither bound to a profile nor remembered as an ordinary host,
 * because a delegated login sees only some of the user's nodes.
 */
async function findDelegatedRoute(request: Request, target: Target, directory: string): Promise<Route | undefined> {
  const name = formatTarget(target);
  const bound = findBoundProfile(name);
  const isKnown = bound !== undefined || findCachedProfiles(target).length > 0 || isCachedHost(directory, target);
  if (isKnown ? isAlias(request) : hasProxy(request.settings) || (await isOtherHost(request))) return undefined;
  return { setup: loadSetup(bound === undefined ? { identityDir: directory } : { profile: bound.name }), name };
}

function loadSetup(flags: ConnectionFlags): SshSetup {
  return { config: loadClientConfig(flags), xylem: withConfigHome([...selfCommand(), ...flagArguments(flags)]) };
}

/**
 * Obtains a certificate and chooses the account. Getting no certificate is not fatal, because the server may accept the
 * user's own key.
 */
async function prepareLogin(config: ClientConfig, target: string, request: Request): Promise<readonly SshOption[]> {
  const { user, settings, specific, note } = request;
  const report = (error: unknown): void => {
    if (!(error instanceof CommandError)) throw error;
    note(`xylem: ${nameProfileInRemedies(error.message, config.identityDir)}\n`);
  };
  await request.requireLogin(config, target);
  try {
    const login = await sshLogin(config, target, note, user ?? specific('user'));
    if (login === undefined) return [];
    const usual = settings('user') ?? userInfo().username;
    const standard = specific('user') ?? (login.logins.includes(usual) ? usual : (login.logins[0] ?? usual));
    const account = user ?? standard;
    await assertLoginAllowed(config, login, target, account).then(
      () => standard.includes("'") && request.saveAccount(config.identityDir, target, account),
      report,
    );
    // Include the certificates of all accounts, because concurrent connections share the generated settings file.
    const keys = [standard, ...login.logins].flatMap((each) =>
      certificateOptions(config, target, login, each, settings),
    );
    const knowsAllKeys = request.ssh?.args.some((arg) => OTHER_KEYS_OPTION.test(arg)) === false;
    if (knowsAllKeys && login.portBound === undefined) keys.push(...certificateFirstOptions(config, target, settings));
    return [userOption(standard), ...new Map(keys.map((option) => [option[1], option])).values()];
  } catch (error) {
    report(error);
    return [];
  }
}

async function listOptions(
  { setup, name }: Route,
  port: string,
  request: Request,
  isWanted: boolean,
): Promise<readonly SshOption[]> {
  const { config } = setup;
  const target = normalizeTarget(`${name}:${port}`);
  const suffix = profileAt(config.identityDir)?.suffix;
  const login = isWanted || (await hasLogin(config, target)) ? await prepareLogin(config, target, request) : [];
  const loginFlags = formatLoginFlags(login);
  // Bypass the resident process if the account is passed in a file, because only a child of ssh can use that file.
  const launcher = login.length > 0 && loginFlags === undefined ? [] : prepareLauncher(setup.xylem);
  const methods = request.settings('preferredauthentications');
  return [
    // Use the full name, so that %h or %C in a ControlPath on the command line differs between deployments.
    ...(suffix === undefined ? [] : [['HostName', `${name}.${suffix}`] as const]),
    ...login,
    ...routeOptions(setup, target, loginFlags, launcher, request.settings),
    ...hostKeyOptions(request.settings),
    ...controlOptions(config, target, request.settings('controlpath')),
    ...REQUIRED_OPTIONS,
    ...(methods === undefined || methods.includes('publickey')
      ? []
      : [['PreferredAuthentications', `publickey,${methods}`] as const]),
  ];
}

/**
 * Returns the flags that pass ssh's final account name to the ProxyCommand, or undefined if the name may be unsafe in
 * shell quotes.
 */
function formatLoginFlags(login: readonly SshOption[]): string | undefined {
  if (process.platform === 'win32') return '--check-login --login "%r"';
  const isQuotable = login.some(([name, value]) => name === 'User' && !value.includes("'"));
  return isQuotable ? "--check-login --login '%r'" : undefined;
}

/**
 * Checks whether the user has an account on the target. Unlike a certificate request, this leaves no refusal in the
 * audit log.
 */
function hasLogin({ identityDir }: ClientConfig, target: string): Promise<boolean> {
  return requestDefaultSshLogins(identityDir, [target], proxyTo).then(
    ([login]) => login !== '',
    () => false,
  );
}

/**
 * Writes the ssh settings for a connection, and reports whether Xylem handles the host.
 *
 * @param text Such as `alice@web.berlin:22`, on Windows without the user.
 * @param printed The login that `xylem ssh-config` printed entries for, or undefined for the configuration from
 * `--install`.
 */
export async function prepareConnection(
  text: string,
  printed: ConnectionFlags | undefined,
  context: PreparationContext,
): Promise<boolean> {
  const request = await readRequest(text, context);
  if (request === undefined) return false;
  const { host, note } = request;
  const directory = hostFilesDirectory(printed && findRequestedLogin(printed));
  const defaultPort = request.specific('port') ?? SSH_PORT;
  // Prepare both ports, because ssh reports 22 both for `-p 22` and when it has not read the user's Port line yet.
  const likelyPort = request.port === SSH_PORT ? defaultPort : request.port;
  const ports = new Set([likelyPort, request.port]);
  try {
    const route = await findRoute(request, printed);
    if (route === undefined) return false;
    await stopOutdatedSharing(route.setup.config.identityDir);
    for (const port of ports) {
      const asked = port === likelyPort ? request : { ...request, note: (): void => undefined };
      writeHostOptions(directory, host, port, await listOptions(route, port, asked, port === likelyPort));
    }
  } catch (error) {
    if (error instanceof DeclinedError) throw error;
    note(`xylem: ${errorMessage(error)}\n`);
    for (const port of ports) writeHostOptions(directory, host, port, REFUSAL);
  }
  writeDefaultPort(directory, host, defaultPort);
  removeOldHostFiles(directory);
  return true;
}
