import { existsSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { delimiter, isAbsolute, join, resolve } from 'node:path';
import { isSystemAdministrator, systemStateDirectory, userConfigDirectory, userStateDirectory } from '@xylem/platform';
import { TRANSPORT_MODES } from '@xylem/net';
import type { TransportMode } from '@xylem/net';
import { address, domainName, durationMs, loadConfig } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { expandHome } from '@xylem/pki';
import { parseDocument } from 'yaml';
import * as z from 'zod';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { normalizeAddress, REGISTRY_PORT } from '../terminal/normalize-input.ts';
import { readInputFile } from '../terminal/text-file.ts';

/** Options shared by all commands that connect to a root proxy. */
export interface ConnectionFlags {
  readonly config?: string;
  readonly root?: readonly string[];
  readonly identityDir?: string;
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
    .describe('how to connect to root: direct TLS, TLS inside a WebSocket, or auto, which falls back to a WebSocket'),
  user: z.string().optional().describe('user name of the last login; written by xylem login'),
  oidc: z.boolean().optional().describe('whether the last login used single sign-on; written by xylem login'),
  pin: z.string().optional().describe('CA pin of the root cluster; written by xylem login'),
});

/** The keys of client.yaml. */
export const CLIENT_CONFIG = { service: 'xylem', version: VERSION, summary: 'client', schema };

/** Resolved client settings: the root cluster to connect to and the identity to use. */
export interface ClientConfig {
  readonly root: readonly string[];
  /** Whether `root` came from `--root`, in which case no other root proxies are tried. */
  readonly isRootGiven: boolean;
  readonly domain: string;
  readonly timeoutMs: number;
  readonly identityDir: string;
}

/**
 * Reads an environment variable. An empty value is treated as unset, because Compose and Helm pass unset variables as
 * empty strings.
 */
function variable(name: string): string | undefined {
  const value = process.env[name];
  return value?.trim() === '' ? undefined : value;
}

function pathVariable(name: string): string | undefined {
  const value = variable(name);
  return value === undefined ? undefined : expandHome(value);
}

/** Returns `$XDG_CONFIG_HOME/xylem`, or else this system's default, such as `~/.config/xylem`. */
export function configDirectory(): string {
  const base = pathVariable('XDG_CONFIG_HOME');
  return base === undefined ? userConfigDirectory() : join(base, 'xylem');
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
 * Loads settings from client.yaml (or --config), overridden by XYLEM_* variables and then by flags. `identityDir`
 * defaults to the configuration directory. Throws a CommandError that lists every problem.
 */
export function loadClientConfig(flags: ConnectionFlags): ClientConfig {
  const directory = configDirectory();
  const standard = join(directory, 'client.yaml');
  const file = flags.config ?? pathVariable('XYLEM_CONFIG') ?? (existsSync(standard) ? standard : undefined);
  // An administrator's shell may also set these variables, which are not client settings.
  const env = { ...process.env, XYLEM_ADMIN_DIR: undefined, XYLEM_REGISTRY: undefined };
  const outcome = loadConfig(CLIENT_CONFIG, { argv: toArguments(flags, file), env });
  switch (outcome.kind) {
    case 'loaded':
      return {
        ...outcome.config,
        identityDir: outcome.config.identityDir ?? directory,
        isRootGiven: flags.root !== undefined,
      };
    case 'invalid':
      if (file === undefined && (flags.root ?? variable('XYLEM_ROOT')) === undefined) {
        throw new CommandError(STATUS.usage, NO_LOGIN_YET);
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
 * Returns the transport mode and the directory that remembers fallbacks. Unlike `loadClientConfig`, this works before
 * the first login. Throws a CommandError if the mode is invalid.
 */
export function loadTransportSettings(flags: ConnectionFlags): {
  readonly mode: TransportMode;
  readonly directory: string;
} {
  const file = flags.config ?? pathVariable('XYLEM_CONFIG') ?? join(configDirectory(), 'client.yaml');
  const saved = readSavedSettings(file);
  const directory = flags.identityDir ?? pathVariable('XYLEM_IDENTITY_DIR') ?? saved('identityDir');
  const [given, source] =
    variable('XYLEM_TRANSPORT') === undefined
      ? [saved('transport'), `transport in ${file}`]
      : [variable('XYLEM_TRANSPORT'), 'XYLEM_TRANSPORT'];
  const mode = flags.transport ?? TRANSPORT_MODES.find((each) => each === (given ?? 'auto').trim().toLowerCase());
  if (mode !== undefined) return { mode, directory: expandHome(directory ?? configDirectory()) };
  throw new CommandError(STATUS.usage, `invalid ${source}: ${JSON.stringify(given)}; write auto, direct or websocket`);
}

/** Returns a reader for the text values of a file. Other problems with the file are left to `loadClientConfig`. */
function readSavedSettings(file: string): (key: string) => string | undefined {
  try {
    const document = parseDocument(readInputFile(file));
    return (key) => z.string().safeParse(document.get(key)).data;
  } catch {
    return () => undefined;
  }
}

/** Reports whether a root cluster is configured, by an earlier login, the environment or the flags. */
export function hasClientConfig(flags: ConnectionFlags): boolean {
  const named = flags.root ?? flags.config ?? variable('XYLEM_ROOT') ?? variable('XYLEM_CONFIG');
  return named !== undefined || existsSync(join(configDirectory(), 'client.yaml'));
}

/** Returns the absolute directories in PATH. */
export function searchPath(): readonly string[] {
  return (process.env['PATH'] ?? '').split(delimiter).filter((directory) => isAbsolute(directory));
}

/** Converts flags back to arguments for a child `xylem` process. Paths are made absolute. */
export function flagArguments({ config, identityDir, ...flags }: ConnectionFlags): readonly string[] {
  const directory = identityDir === undefined ? {} : { identityDir: resolve(identityDir) };
  return toArguments({ ...flags, ...directory }, config && resolve(config));
}

function toArguments(flags: ConnectionFlags, file: string | undefined): string[] {
  return [
    ...(file === undefined ? [] : [`--config=${file}`]),
    ...(flags.root ?? []).map((value) => `--root=${value}`),
    ...(flags.identityDir === undefined ? [] : [`--identity-dir=${flags.identityDir}`]),
    ...(flags.domain === undefined ? [] : [`--domain=${flags.domain}`]),
    ...(flags.transport === undefined ? [] : [`--transport=${flags.transport}`]),
    ...(flags.timeoutMs === undefined ? [] : [`--timeout-ms=${flags.timeoutMs}`]),
  ];
}

/** Reads XYLEM_ADMIN_DIR and the comma-separated XYLEM_REGISTRY. */
export function adminEnvironment(): {
  readonly adminDir: string | undefined;
  readonly registries: readonly string[] | undefined;
} {
  const registries = variable('XYLEM_REGISTRY')
    ?.split(',')
    .filter((text) => text.trim() !== '');
  return {
    adminDir: pathVariable('XYLEM_ADMIN_DIR'),
    registries: registries?.map((text) => normalizeAddress(text, REGISTRY_PORT)),
  };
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

/** Returns the environment variables for commands that load a service's configuration. */
export function serviceEnvironment(): NodeJS.ProcessEnv {
  return process.env;
}

/** Internal variable through which `xylem ssh` passes its process ID to its ProxyCommand. */
const SSH_WRAPPER_PID = '_XYLEM_SSH_PID';

/** Returns the environment for the ssh process that `xylem ssh` starts. */
export function sshEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, [SSH_WRAPPER_PID]: String(process.pid) };
}

/** Returns the socket of the user's SSH agent, if the environment names one. */
export function sshAgentSocket(): string | undefined {
  return process.env['SSH_AUTH_SOCK'] || undefined;
}

/** Returns the process ID of the parent `xylem ssh` command, if this process is running as its ProxyCommand. */
export function sshWrapperPid(): number | undefined {
  const pid = Number(variable(SSH_WRAPPER_PID));
  return Number.isInteger(pid) && pid > 1 ? pid : undefined;
}
