/** Decides whether `xylem status` and `xylem doctor` use the user's login or inspect the services on this machine. */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { Command } from 'commander';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { PACKAGED_ADMIN_DIRECTORY, PACKAGED_CONFIG_DIRECTORY } from '@xylem/client/admin/packaged-paths';
import {
  describeElevation,
  findContainerAgent,
  findServiceDirectories,
  isAgentDirectory,
} from '@xylem/client/host/installations';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { connectionFlags } from '@xylem/client/options/common';
import { findContainerService } from '@xylem/client/host/container';
import { hasValidLogin, loadLocalAdminConfig, namesLogin } from '../admin/local-admin.ts';

export const LOCAL_DIR_OPTION = [
  '--dir <directory>',
  'inspect the server, root proxy or agent in this directory instead of using your login',
] as const;

export interface LocalServer {
  readonly adminDir: string;
  /**
   * Settings for connecting to a root proxy as the local administrator. Undefined if no root proxy address is known.
   */
  readonly config: ClientConfig | undefined;
}

export interface LocalServices {
  readonly servers: readonly LocalServer[];
  /** The directories of the agents. */
  readonly agents: readonly string[];
  /** The configuration files of the root proxies that are not part of a server. */
  readonly rootProxies: readonly string[];
}

/** The directories that hold the packaged registry's credentials and the packaged agent's configuration. */
const PACKAGED_DIRECTORIES = [dirname(PACKAGED_ADMIN_DIRECTORY), PACKAGED_CONFIG_DIRECTORY];
/** The configuration directory of a standalone root proxy that runs under systemd. */
const SYSTEM_CONFIG = '/etc/xylem';

/** Returns the services to inspect, or undefined if the command should use the login. */
export function selectLocalServices(command: Command): LocalServices | undefined {
  const { dir } = command.opts<{ dir?: string }>();
  const flags = connectionFlags(command);
  if (dir === undefined && (namesLogin(flags) || hasValidLogin())) return undefined;
  const [agent, proxy] = dir === undefined ? [findContainerAgent(), findContainerService('root-proxy')] : [];
  if (agent !== undefined) return { servers: [], agents: [agent], rootProxies: [] };
  if (proxy !== undefined) return { servers: [], agents: [], rootProxies: [proxy.file] };
  const directories = dir === undefined ? [...findServiceDirectories(dir), ...PACKAGED_DIRECTORIES] : [resolve(dir)];
  const isServer = (directory: string): boolean => existsSync(join(directory, 'admin', 'cert.pem'));
  const servers = directories.filter(isServer).map((directory) => describeServer(directory, flags.root));
  const rootProxies = [...directories, ...(dir === undefined ? [SYSTEM_CONFIG] : [])]
    .filter((directory) => !isServer(directory))
    .map((directory) => join(directory, 'root-proxy.yaml'))
    .filter((file) => existsSync(file));
  const agents = directories.filter(isAgentDirectory);
  if (servers.length + agents.length + rootProxies.length > 0) return { servers, agents, rootProxies };
  if (dir === undefined) return undefined;
  throw new CommandError(
    STATUS.usage,
    `found no server, root proxy or agent in ${dir}; check the path, or run this command ${describeElevation()}`,
  );
}

/** Returns the settings with which the local administrator of the server or registry in `directory` connects. */
export function describeServer(directory: string, given: readonly string[] | undefined): LocalServer {
  const adminDir = join(directory, 'admin');
  return { adminDir, config: loadLocalAdminConfig(adminDir, given === undefined ? {} : { root: given }) };
}
