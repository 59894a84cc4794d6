/** Connects to a root proxy as the local administrator of a server or registry. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { ROOT_PORT, normalizeAddress } from '@xylem/client/terminal/normalize-input';
import {
  defaultAdminDirectory,
  readLocalAddress,
  readServiceSetting,
  registryConfigFile,
} from '@xylem/client/admin/admin-route';
import type { AdminFlags } from '@xylem/client/admin/admin-route';
import { parseTimeout } from '@xylem/client/admin/admin-client';
import { adminEnvironment, loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { namesProfile } from '@xylem/client/profiles/profiles';
import { identityFiles, openIdentity } from '@xylem/client/cluster/root-proxy-client';

const DEFAULT_DOMAIN = 'xylem.internal';

interface AdminClient {
  readonly config: ClientConfig;
  /** Set if the local administrator's credentials are used. */
  readonly adminDir?: string;
}

/** Returns the settings with which a local administrator connects, or undefined if no root proxy address is known. */
export function loadLocalAdminConfig(adminDir: string, flags: AdminFlags): ClientConfig | undefined {
  const registryFile = registryConfigFile(adminDir);
  const own =
    readLocalAddress(join(adminDir, '..', 'root-proxy.yaml'), 'listen') ?? readLocalAddress(registryFile, 'root');
  const root = flags.root ?? (own === undefined ? readEnvironmentRoot(adminDir) : [own]);
  const domain = flags.domain ?? readServiceSetting(registryFile, ['domain']) ?? DEFAULT_DOMAIN;
  return root && { root, isRootGiven: true, domain, timeoutMs: parseTimeout(flags), identityDir: adminDir };
}

/** Returns XYLEM_ROOT only if XYLEM_ADMIN_DIR equals `adminDir`, as it does in an administration container. */
function readEnvironmentRoot(adminDir: string): readonly string[] | undefined {
  const environment = adminEnvironment();
  return environment.hasRoot && environment.adminDir === adminDir
    ? loadClientConfig({ identityDir: adminDir }).root
    : undefined;
}

/**
 * Chooses the credentials for an administration command that is sent to a root proxy. The order of preference is
 * `--admin-dir`, the user's login if it is valid or was selected explicitly, and this machine's administrator
 * credentials. Throws a CommandError if none are usable.
 */
export function selectAdminClient(flags: AdminFlags): AdminClient {
  const adminDir = flags.adminDir ?? (namesLogin(flags) || hasValidLogin() ? undefined : defaultAdminDirectory());
  if (adminDir === undefined) return { config: loadClientConfig(flags) };
  if (!existsSync(identityFiles(adminDir).cert)) {
    const remedy = "set --admin-dir to 'admin' in the server's data directory, and run this command as its system user";
    throw new CommandError(STATUS.usage, `no readable administrator credentials in ${adminDir}; ${remedy}`);
  }
  const config = loadLocalAdminConfig(adminDir, flags);
  if (config !== undefined) return { config, adminDir };
  throw new CommandError(STATUS.usage, `no root proxy is configured beside ${adminDir}; set its address with --root`);
}

/**
 * Like `selectAdminClient`, but prefers the local administrator's credentials if this machine is a server of the
 * login's deployment. The logged-in user then need not be an administrator.
 */
export function preferLocalAdmin(flags: AdminFlags): AdminClient {
  const selected = selectAdminClient(flags);
  if (selected.adminDir !== undefined || namesLogin(flags)) return selected;
  const readRoots = (directory: string): string => readFileSync(identityFiles(directory).ca, 'utf8').trim();
  try {
    const adminDir = defaultAdminDirectory();
    if (adminDir === undefined || readRoots(adminDir) !== readRoots(selected.config.identityDir)) return selected;
    const config = { ...selected.config, identityDir: adminDir };
    openIdentity(config).close();
    return { config, adminDir };
  } catch {
    // The local administrator's credentials are ambiguous, unreadable or expired, so fall back to the user's login.
    return selected;
  }
}

/** Like `selectAdminClient`, with the public address first, because share links take their port from it. */
export function selectSharingClient(flags: AdminFlags): ClientConfig {
  const { config, adminDir } = selectAdminClient(flags);
  const root = adminDir === undefined ? undefined : readServiceSetting(registryConfigFile(adminDir), ['root']);
  return root === undefined ? config : { ...config, root: [normalizeAddress(root, ROOT_PORT), ...config.root] };
}

/** Reports whether the user chose a login, which then takes precedence over this machine's own credentials. */
export function namesLogin(flags: AdminFlags): boolean {
  return (flags.root ?? flags.identityDir ?? flags.config) !== undefined || namesProfile(flags);
}

export function hasValidLogin(): boolean {
  try {
    openIdentity(loadClientConfig({})).close();
    return true;
  } catch (error) {
    if (error instanceof CommandError) return false;
    throw error;
  }
}
