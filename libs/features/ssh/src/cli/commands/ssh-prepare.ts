/** The hidden command that ssh runs through `Match exec`. Exit status 0 makes ssh apply the block. */
import { lookup } from 'node:dns/promises';
import { userInfo } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { requestDefaultSshLogins } from '@xylem/api';
import { errorMessage, foldCase, formatTarget, parseTarget, foldHostName, isDnsLabel } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Command } from 'commander';
import { promptInBackground } from '@xylem/client/background/control';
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
import { LoginRequiredError, openIdentity, proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { savedConnectionFlags, withConnectionOptions } from '@xylem/client/options/common';
import { selfCommand } from '@xylem/client/host/self-command';
import { splitFullName, useTransportOf } from '@xylem/client/profiles/full-names';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import { flushClientTraces } from '@xylem/client/dial/tracing';
import { readIdentityMetadata } from '@xylem/pki';
import { rememberOtherHost } from '../openssh/installation.ts';
import { saveSshLoginName } from '../openssh/login-announcement.ts';
import {
  bindShortName,
  findBoundProfile,
  findCachedProfiles,
  isCachedHost,
  lookUpProfiles,
  SSH_LOOKUP_TIMEOUT_MS,
} from '../openssh/host-names.ts';
import { isGeneratedConfigOff, readUserSshSettings } from '../openssh/program.ts';
import type { SshSettings } from '../openssh/program.ts';
import { assertLoginAllowed, sshLogin } from '../openssh/certificates.ts';
import { normalizeTarget } from '../openssh/node-files.ts';
import {
  hostFilesDirectory,
  REFUSAL,
  removeOldHostFiles,
  writeDefaultPort,
  writeHostOptions,
} from '../openssh/host-files.ts';
import { certificateOptions, controlOptions, hostKeyOptions, routeOptions, userOption } from '../openssh/options.ts';
import type { SshOption, SshSetup } from '../openssh/options.ts';
import { withConfigHome } from '../openssh/setup.ts';
import { awaitHandover, offerHandover } from '../openssh/handover.ts';
import type { Handover } from '../openssh/handover.ts';
import { connectForSsh } from './connect.ts';

const SSH_PORT = '22';
/** Overrides the defaults for all hosts with which no certificate login would succeed. */
const REQUIRED_OPTIONS: readonly SshOption[] = [
  ['CanonicalizeHostname', 'no'],
  ['PubkeyAuthentication', 'yes'],
];

interface Request {
  readonly host: string;
  readonly port: string;
  /** The account that ssh has so far, unless it is the local one, which ssh also reports when none was given. */
  readonly user: string | undefined;
  /** What the user's own configuration sets for this host. */
  readonly settings: SshSettings;
  /** Like `settings`, without what it sets for all hosts. */
  readonly specific: SshSettings;
  readonly note: (text: string) => void;
}

/** @param text Such as `alice@web.berlin:22`, on Windows without the user. */
function readRequest(text: string, note: Request['note']): Request | undefined {
  const [, user, typed = '', port = ''] = /^(?:(.*)@)?([^@]+):(\d+)$/.exec(text) ?? [];
  const host = foldCase(typed);
  if (!foldHostName(host).split('.').every(isDnsLabel)) return undefined;
  const [settings, general] = [readUserSshSettings(typed), readUserSshSettings()];
  const specific: SshSettings = (keyword) => (settings(keyword) === general(keyword) ? undefined : settings(keyword));
  return { host, port, user: user === userInfo().username ? undefined : user, settings, specific, note };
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

/** Returns the profile of a short name, or undefined if it is no node. Rejects with a CommandError if that is unclear. */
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
    // Behind a jump host for all connections, a name need not resolve here.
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

/** @param printed The login of a printed configuration, which serves no other profile. */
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

/** Routes a short name without binding or excluding it, because a delegated login sees only some of the user's nodes. */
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

/** Waits for an expired login if `xylem up` can ask for it. The ProxyCommand would be too late for a certificate. */
async function requireLogin(config: ClientConfig, note: Request['note']): Promise<void> {
  try {
    openIdentity(config).close();
  } catch (error) {
    if (!(error instanceof LoginRequiredError) || readIdentityMetadata(config.identityDir) === undefined) throw error;
    const onWaiting = (): void => note(`xylem: waiting, because ${error.message}\n`);
    if ((await promptInBackground({ kind: 'login', directory: config.identityDir }, onWaiting)) !== true) throw error;
  }
}

/** Obtains a certificate and chooses the account. Without one, the server may still accept the user's own key. */
async function prepareLogin(config: ClientConfig, target: string, request: Request): Promise<readonly SshOption[]> {
  const { user, settings, specific, note } = request;
  const report = (error: unknown): void => {
    if (!(error instanceof CommandError)) throw error;
    note(`xylem: ${nameProfileInRemedies(error.message, config.identityDir)}\n`);
  };
  await requireLogin(config, note);
  try {
    const login = await sshLogin(config, target, note, user ?? specific('user'));
    if (login === undefined) return [];
    const usual = settings('user') ?? userInfo().username;
    const standard = specific('user') ?? (login.logins.includes(usual) ? usual : (login.logins[0] ?? usual));
    const account = user ?? standard;
    await assertLoginAllowed(config, login, target, account).then(
      () => saveSshLoginName(config.identityDir, target, account),
      report,
    );
    // Concurrent connections share the file, so it covers every account.
    const keys = [standard, ...login.logins].flatMap((each) =>
      certificateOptions(config, target, login, each, settings),
    );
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
  const methods = request.settings('preferredauthentications');
  return [
    // A ControlPath on the command line then tells the deployments apart by %h or %C.
    ...(suffix === undefined ? [] : [['HostName', `${name}.${suffix}`] as const]),
    ...login,
    ...routeOptions(setup, target, formatLoginFlags(login)),
    ...hostKeyOptions(request.settings),
    ...controlOptions(config, target, request.settings('controlpath')),
    ...REQUIRED_OPTIONS,
    ...(methods === undefined || methods.includes('publickey')
      ? []
      : [['PreferredAuthentications', `publickey,${methods}`] as const]),
  ];
}

/** Tells the ProxyCommand the final account, if it is known to be safe in a shell's quotes. */
function formatLoginFlags(login: readonly SshOption[]): string | undefined {
  if (process.platform === 'win32') return '--check-login --login "%r"';
  const isQuotable = login.some(([name, value]) => name === 'User' && !value.includes("'"));
  return isQuotable ? "--check-login --login '%r'" : undefined;
}

/** Unlike a request for a certificate, this leaves no refusal in the audit log. */
function hasLogin({ identityDir }: ClientConfig, target: string): Promise<boolean> {
  return requestDefaultSshLogins(identityDir, [target], proxyTo).then(
    ([login]) => login !== '',
    () => false,
  );
}

/** A connection that this process can carry itself. */
interface Offer extends Handover {
  readonly profile: string | undefined;
  readonly target: string;
  readonly login: string;
}

function createOffer(
  { setup, name }: Route,
  port: string,
  request: Request,
  options: readonly SshOption[],
): Offer | undefined {
  const login = request.user ?? new Map(options).get('User');
  if (login === undefined || formatLoginFlags(options) === undefined) return undefined;
  const handover = offerHandover(login, request.settings);
  return (
    handover && {
      ...handover,
      profile: profileAt(setup.config.identityDir)?.name,
      target: normalizeTarget(`${name}:${port}`),
      login,
    }
  );
}

/** Writes the settings for a connection. Returns undefined if the host is not Xylem's. */
async function prepare(
  request: Request,
  printed: ConnectionFlags | undefined,
): Promise<{ readonly offer: Offer | undefined } | undefined> {
  const { host, note } = request;
  const directory = hostFilesDirectory(printed && findRequestedLogin(printed));
  const defaultPort = request.specific('port') ?? SSH_PORT;
  // ssh reports port 22 both for `-p 22` and if the user's Port line is yet to come.
  const likelyPort = request.port === SSH_PORT ? defaultPort : request.port;
  const ports = new Set([likelyPort, request.port]);
  let offer: Offer | undefined;
  try {
    const route = await findRoute(request, printed);
    if (route === undefined) return undefined;
    for (const port of ports) {
      const asked = port === likelyPort ? request : { ...request, note: (): void => undefined };
      const options = await listOptions(route, port, asked, port === likelyPort);
      const own = port === likelyPort ? createOffer(route, port, request, options) : undefined;
      offer ??= own;
      writeHostOptions(directory, host, port, own?.route(options) ?? options);
    }
  } catch (error) {
    note(`xylem: ${errorMessage(error)}\n`);
    for (const port of ports) writeHostOptions(directory, host, port, REFUSAL);
  }
  writeDefaultPort(directory, host, defaultPort);
  removeOldHostFiles(directory);
  return { offer };
}

/** Registers `xylem ssh-prepare`. */
export function addSshPrepareCommand(program: Command, terminal: Terminal, hooks: readonly DialHooks[]): void {
  const note = (text: string): void => terminal.note(text);
  withConnectionOptions(program.command('ssh-prepare <user@host:port>', { hidden: true }))
    .option('--installed', 'choose the profile by the host name')
    .action(async (text: string, { installed }: { readonly installed?: boolean }, self: Command) => {
      const request = isGeneratedConfigOff() ? undefined : readRequest(text, note);
      if (request === undefined) throw new CommandError(STATUS.failed, '');
      const flags = savedConnectionFlags(self);
      const prepared = await prepare(request, installed === true ? undefined : flags);
      if (prepared?.offer !== undefined && (await awaitHandover(prepared.offer))) {
        const { profile, target, login, socket } = prepared.offer;
        // From here on, this process does what its ProxyCommand would.
        const config = loadClientConfig(savedConnectionFlags(self.setOptionValue('profile', profile)));
        await connectForSsh(config, target, socket.keepOpenOnError(), note, { login, checkLogin: true }, hooks);
        await flushClientTraces();
      }
      // ssh waits for this process, which may still be connecting to an unreachable deployment.
      process.stderr.write('', () => process.exit(prepared === undefined ? STATUS.failed : STATUS.ok));
    });
}
