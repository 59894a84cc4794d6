import { existsSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { isSystemAdministrator, systemStateDirectory, userStateDirectory } from '@xylem/platform';
import { TRANSPORT_MODES } from '@xylem/net';
import type { DialRedirect, TransportMode } from '@xylem/net';
import { address, domainName, durationMs, loadConfig } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { expandHome } from '@xylem/platform/home';
import * as z from 'zod';
import { checkAddressPath } from '../terminal/address-paths.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { normalizeAddress, REGISTRY_PORT } from '../terminal/normalize-input.ts';
import { variable } from '../terminal/config.ts';
import { warnOnce } from '../terminal/warn-once.ts';
import { clientFile, loginFileExists, peekSettings } from './client-file.ts';
import { DEFAULT_PROFILE, listProfiles, missingProfileError, permanentDirectory, selectLogin } from './profiles.ts';
import type { Profile, ProfileFlags } from './profiles.ts';
import { addLearnedAddresses } from './learned-addresses.ts';

/** Options shared by all commands that connect to a root proxy. */
export interface ConnectionFlags extends ProfileFlags {
  readonly domain?: string;
  readonly timeoutMs?: string;
  readonly transport?: TransportMode;
}

/** The state directory of services that are run by an administrator or start at boot. */
export const SYSTEM_STATE = systemStateDirectory();

const NO_LOGIN_YET =
  'you are not logged in; run the "xylem login --root ..." command printed by xylem server or xylem users add';
const ROOT_LIMIT = 16;
const CONNECT_TIMEOUT_MS = 10_000;

const schema = z.strictObject({
  root: z
    .array(address({ example: 'root.example:7200' }))
    .min(1)
    .max(ROOT_LIMIT)
    .describe('addresses of root proxies or their load balancer, tried in order'),
  identityDir: z.string().min(1).optional().describe('directory that contains ca.pem, cert.pem and key.pem'),
  domain: domainName().default('xylem.internal').describe('trust domain of the root cluster'),
  timeoutMs: durationMs({ max: 600_000 })
    .default(CONNECT_TIMEOUT_MS)
    .describe('timeout for connecting to a root proxy and to a node'),
  transport: z
    .enum(TRANSPORT_MODES)
    .default('auto')
    .describe(
      'how to connect to the root cluster: direct TLS, TLS inside a WebSocket, or auto, which falls back to a WebSocket',
    ),
  user: z.string().optional().describe('user name of the last login; written by xylem login'),
  oidc: z.boolean().optional().describe('whether the last login used single sign-on; written by xylem login'),
  pin: z.string().optional().describe('CA pin of the root cluster; written by xylem login'),
});

export const CLIENT_CONFIG = { service: 'xylem', version: VERSION, summary: 'client', schema };

/** Resolved client settings: the root cluster to connect to and the identity to use. */
export interface ClientConfig {
  readonly root: readonly string[];
  /** Whether `root` came from `--root`, in which case no other root proxies are tried. */
  readonly isRootGiven: boolean;
  readonly domain: string;
  readonly timeoutMs: number;
  /** A login can move the default profile, so a running command must not cache this value. */
  readonly identityDir: string;
}

function pathVariable(name: string): string | undefined {
  const value = variable(name);
  return value === undefined ? undefined : expandHome(value);
}

/**
 * Returns the state directory for this user's services: SYSTEM_STATE for an administrator, otherwise
 * `$XDG_STATE_HOME/xylem` or this system's default, such as `~/.local/state/xylem`.
 */
export function stateDirectory(): string {
  if (isSystemAdministrator()) return SYSTEM_STATE;
  const base = pathVariable('XDG_STATE_HOME');
  return base === undefined ? userStateDirectory() : join(base, 'xylem');
}

/** Returns the account name of the invoking user, even under sudo. */
export function invokingUserName(): string {
  return variable('SUDO_USER') ?? userInfo().username;
}

/**
 * Loads settings from the selected profile's client.yaml (or --config), overridden by XYLEM_* variables and then by
 * flags. Throws a CommandError that lists every problem.
 */
export function loadClientConfig(flags: ConnectionFlags): ClientConfig {
  // Hide these variables from the loader: `selectLogin` handles XYLEM_CONFIG, and the other two are not client
  // settings.
  const ignored = { XYLEM_CONFIG: undefined, XYLEM_ADMIN_DIR: undefined, XYLEM_REGISTRY: undefined };
  return loadSettings(flags, { ...process.env, ...ignored });
}

/** Loads a profile's settings without the XYLEM_* variables, for a process that serves several profiles. */
export function loadProfileConfig({ name }: Profile): ClientConfig {
  return loadSettings({ profile: name }, {});
}

function loadSettings(flags: ConnectionFlags, env: NodeJS.ProcessEnv): ClientConfig {
  const { profile, identityDir, ...selected } = selectLogin(flags);
  const file = selected.isFileGiven || existsSync(selected.file) ? selected.file : undefined;
  const argv = [...(file === undefined ? [] : [`--config=${file}`]), ...settingArguments(flags)];
  const outcome = loadConfig(CLIENT_CONFIG, { argv, env });
  switch (outcome.kind) {
    case 'loaded': {
      for (const warning of outcome.warnings ?? []) warnOnce(warning);
      // Prefer the loaded `identityDir`, because `selectLogin` cannot see a configuration that comes from a pipe.
      const directory = selected.named === 'nothing' ? (outcome.config.identityDir ?? identityDir) : identityDir;
      const owner = directory === profile?.directory ? profile : { directory };
      return {
        ...outcome.config,
        get identityDir() {
          return owner.directory;
        },
        isRootGiven: flags.root !== undefined,
      };
    }
    case 'invalid':
      if (
        file === undefined &&
        flags.root === undefined &&
        (env['XYLEM_ROOT'] ?? '').trim() === '' &&
        !loginFileExists(selected.file, STATUS.usage)
      ) {
        const isFirstUse = profile === undefined || (profile.name === DEFAULT_PROFILE && listProfiles().length === 0);
        throw isFirstUse ? new CommandError(STATUS.usage, NO_LOGIN_YET) : missingProfileError(profile);
      }
      throw new CommandError(
        STATUS.usage,
        `${outcome.text.replace(/^xylem: /, '').trimEnd()}${file === undefined ? '' : `\nSettings come from ${file}.`}`,
      );
    case 'shown':
      throw new CommandError(STATUS.usage, outcome.text);
  }
}

/**
 * Returns the options of the TransportSelector for a login. Unlike `loadClientConfig`, this works before the first
 * login. Throws a CommandError if the mode is invalid.
 */
export function loadTransportSettings(flags: ConnectionFlags): {
  readonly mode: TransportMode;
  readonly directory: string;
  readonly redirect: (addresses: readonly string[]) => DialRedirect | undefined;
} {
  const { file, identityDir: directory } = selectLogin(flags);
  const [given, source] =
    variable('XYLEM_TRANSPORT') === undefined
      ? [peekSettings(file).transport, `transport in ${file}`]
      : [variable('XYLEM_TRANSPORT'), 'XYLEM_TRANSPORT'];
  const mode = flags.transport ?? TRANSPORT_MODES.find((each) => each === (given ?? 'auto').trim().toLowerCase());
  const redirect = (addresses: readonly string[]): DialRedirect | undefined =>
    flags.root === undefined ? addLearnedAddresses(directory, addresses) : undefined;
  if (mode !== undefined) return { mode, directory, redirect };
  throw new CommandError(STATUS.usage, `invalid ${source}: ${JSON.stringify(given)}; write auto, direct or websocket`);
}

/** Reports whether a root cluster is configured, by an earlier login, the environment or the flags. */
export function hasClientConfig(flags: ConnectionFlags): boolean {
  const { file, isFileGiven, named } = selectLogin(flags);
  const isNamed = isFileGiven || named === 'profile' || (flags.root ?? variable('XYLEM_ROOT')) !== undefined;
  return isNamed || existsSync(file) || listProfiles().length > 0;
}

/**
 * Converts flags back to arguments for another `xylem` process. They name the selected profile or absolute paths, so
 * that they keep their meaning when another profile becomes current.
 *
 * @param nameProfile Returns the argument that names a profile.
 */
export function flagArguments(
  flags: ConnectionFlags,
  nameProfile = ({ name }: Profile): string => `--profile=${name}`,
): readonly string[] {
  const { profile, identityDir, file, isFileGiven } = selectLogin(flags);
  const isProfile =
    profile !== undefined && !isFileGiven && selectLogin({ profile: profile.name }).identityDir === identityDir;
  return [
    ...(isFileGiven ? [`--config=${file}`] : []),
    ...settingArguments(flags),
    isProfile ? nameProfile(profile) : `--identity-dir=${identityDir}`,
  ];
}

/** Like `flagArguments`, for a saved command line that releases without `--profile` must understand too. */
export function portableFlagArguments(flags: ConnectionFlags): readonly string[] {
  return flagArguments(flags, (profile) => `--config=${clientFile(permanentDirectory(profile))}`);
}

function settingArguments(flags: ConnectionFlags): string[] {
  return [
    ...(flags.root ?? []).map((value) => `--root=${value}`),
    ...(flags.domain === undefined ? [] : [`--domain=${flags.domain}`]),
    ...(flags.transport === undefined ? [] : [`--transport=${flags.transport}`]),
    ...(flags.timeoutMs === undefined ? [] : [`--timeout-ms=${flags.timeoutMs}`]),
  ];
}

/** Reads XYLEM_ADMIN_DIR and the comma-separated XYLEM_REGISTRY, and whether XYLEM_ROOT is set. */
export function adminEnvironment(): {
  readonly adminDir: string | undefined;
  readonly registries: readonly string[] | undefined;
  readonly hasRoot: boolean;
} {
  const registries = variable('XYLEM_REGISTRY')
    ?.split(',')
    .filter((text) => text.trim() !== '');
  for (const text of registries ?? []) checkAddressPath('XYLEM_REGISTRY', text, 'warn');
  return {
    adminDir: pathVariable('XYLEM_ADMIN_DIR'),
    hasRoot: variable('XYLEM_ROOT') !== undefined,
    registries: registries?.map((text) => normalizeAddress(text, REGISTRY_PORT)),
  };
}

/** Reads XYLEM_EXPORT_PARTIAL. Throws a CommandError if it is not a boolean. */
export function isExportPartial(): boolean {
  const text = variable('XYLEM_EXPORT_PARTIAL') ?? '0';
  const value = z.stringbool().safeParse(text.trim()).data;
  if (value !== undefined) return value;
  throw new CommandError(STATUS.usage, `invalid XYLEM_EXPORT_PARTIAL ${JSON.stringify(text)}; use 1 or 0`);
}

/** Reports whether this is a CI job. Some CI services give jobs a terminal, although nobody can answer a prompt. */
export function isCiJob(): boolean {
  return z.stringbool().safeParse(variable('CI') ?? '0').data !== false;
}

/** Returns the Kubernetes API address and the service account directory, or undefined outside a pod. */
export function kubernetesEnvironment():
  | { readonly host: string; readonly port: string; readonly account: string }
  | undefined {
  const [host, port = '443'] = [variable('KUBERNETES_SERVICE_HOST'), variable('KUBERNETES_SERVICE_PORT')];
  const account = variable('KUBERNETES_SERVICE_ACCOUNT_DIR') ?? '/var/run/secrets/kubernetes.io/serviceaccount';
  return host === undefined ? undefined : { host, port, account };
}

/** Returns the files that kubectl merges, in order of precedence: those in KUBECONFIG, or else ~/.kube/config. */
export function kubeconfigFiles(): readonly [string, ...string[]] {
  const listed = (variable('KUBECONFIG') ?? '').split(delimiter).filter((file) => file !== '');
  const [first = join(homedir(), '.kube', 'config'), ...more] = listed.map((file) => resolve(file));
  return [first, ...more];
}

/** Returns the `ops.listen` address from the environment, where a local service serves /readyz. */
export function opsEnvironment(): string | undefined {
  return variable('XYLEM_OPS_LISTEN');
}
