import { decodeIdentity, hasIdentity, identityKey, parseFullJoinToken, readIdentityMetadata } from '@xylem/pki';
import type { IdentityMetadata } from '@xylem/pki';
import { joinByToken } from '@xylem/api';
import { start as startRegistry } from '@xylem/registry';
import type { RunningRegistry } from '@xylem/registry';
import { loadRegistryConfig } from '@xylem/registry/config';
import type { RegistrySettings } from '@xylem/registry/config';
import { readConfig } from '@xylem/root-proxy/config';
import type { ProxyConfig } from '@xylem/root-proxy/config';
import { formatHostPort, localHostFor, readHostPort } from '@xylem/net';
import type { HostPort } from '@xylem/net';
import type { ConfigResult, RunningService } from '@xylem/service';
import { AdminService, admin } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { ServerFiles } from './files.ts';
import { runOwnProxy } from './own-proxy.ts';
import type { RenewalObstacle } from './own-proxy.ts';

/** The two configurations of `xylem server`. */
export interface ServerSettings {
  readonly registry: RegistrySettings;
  readonly proxy: ProxyConfig;
}

const TOKEN_TTL_S = 60;
/** Time for the root proxy to start and renew before `authority.absenceMs` ends. */
const RENEWAL_MARGIN_MS = 60_000;

/** Loads the registry and root proxy configuration files with the services' own loaders. */
export function loadServer(files: ServerFiles): ConfigResult<ServerSettings> {
  const registry = loadRegistryConfig({ argv: ['--config', files.registry], env: {} });
  if (registry.kind !== 'loaded') return registry;
  const proxy = readConfig({ argv: ['--config', files.proxy], env: {} });
  if (proxy.kind !== 'loaded') return proxy;
  const warnings = [...(registry.warnings ?? []), ...(proxy.warnings ?? [])];
  return {
    kind: 'loaded',
    config: { registry: registry.config, proxy: proxy.config },
    exitOnStdinEnd: false,
    warnings,
  };
}

/** Starts the registry and the root proxy in this process. */
export async function startCluster(
  settings: ServerSettings,
  files: ServerFiles,
  note: (text: string) => void,
): Promise<RunningService> {
  const registry = await startRegistry(settings.registry);
  try {
    await registry.ready();
    if (!hasIdentity(files.proxyIdentity)) await joinProxy(settings, files);
    const proxy = await runOwnProxy({
      config: settings.proxy,
      findObstacle: () => findRenewalObstacle(settings, files, registry),
      isOutdated: () => {
        const { notAfterMs, trustGeneration } = readProxyMetadata(files);
        const isLongExpired = Date.now() > notAfterMs + settings.registry.authority.absenceMs;
        return isLongExpired || trustGeneration < registry.authority.keyring.trust.generation;
      },
      enrol: () => joinProxy(settings, files),
      note,
    });
    return {
      async stop() {
        await proxy.stop();
        await registry.stop();
      },
    };
  } catch (error) {
    await registry.kill();
    throw error;
  }
}

/** Returns the options for administering this server's own registry. */
export function serverAdminFlags({ registry }: ServerSettings, files: ServerFiles): AdminFlags {
  return {
    adminDir: files.admin,
    registry: [formatHostPort(localAddressOf(registry.listen))],
    domain: registry.domain,
  };
}

/** Returns the address at which this machine reaches its own listener. */
function localAddressOf(listen: string): HostPort {
  const { host, port } = readHostPort(listen);
  return { host: localHostFor(host), port };
}

async function findRenewalObstacle(
  settings: ServerSettings,
  files: ServerFiles,
  { authority: { store, keyring } }: RunningRegistry,
): Promise<RenewalObstacle | undefined> {
  const name = `proxy/${settings.proxy.id}`;
  // The list of identities leaves out those that were removed.
  const { record } = await store.read(identityKey(name), decodeIdentity);
  if (record?.revoked !== undefined) return 'revoked';
  // The record is ahead of the directory while the disk is full, and behind it after a restore.
  const expiredMs = Date.now() - Math.max(readProxyMetadata(files).notAfterMs, record?.notAfterMs ?? 0);
  // The registry may refuse any expired certificate of which it has no record.
  const isRecorded = record !== undefined && record.generation > 0;
  const graceMs = isRecorded ? Math.max(0, settings.registry.authority.absenceMs - RENEWAL_MARGIN_MS) : 0;
  if (expiredMs > graceMs) return 'away';
  if (!isRecorded || keyring.trust.roots.some(({ fingerprint }) => fingerprint === record.root)) return undefined;
  const { lagging } = await withRegistry(serverAdminFlags(settings, files), ({ channel, deadlineMs }) =>
    channel.unary(AdminService.getAuthority, {}, deadlineMs),
  );
  return lagging.some(({ identity, outcome }) => identity === name && outcome === 'no-handover')
    ? 'stranded'
    : undefined;
}

/** Returns Infinity for both if the directory is unreadable, which the root proxy reports itself. */
function readProxyMetadata({ proxyIdentity }: ServerFiles): Pick<IdentityMetadata, 'notAfterMs' | 'trustGeneration'> {
  const unknown = { notAfterMs: Infinity, trustGeneration: Infinity };
  try {
    return readIdentityMetadata(proxyIdentity) ?? unknown;
  } catch {
    return unknown;
  }
}

async function joinProxy(settings: ServerSettings, files: ServerFiles): Promise<void> {
  const { domain, enrol } = settings.registry;
  const name = settings.proxy.id;
  const { token: text } = await withRegistry(serverAdminFlags(settings, files), ({ channel, deadlineMs }) => {
    const request = { role: admin.Role.ROLE_PROXY, leaf: '', name, ttlSeconds: TOKEN_TTL_S };
    return channel.unary(AdminService.addToken, request, deadlineMs);
  });
  const token = parseFullJoinToken(text)?.token;
  if (token === undefined) {
    throw new CommandError(STATUS.internal, 'the registry returned no valid join token for the built-in root proxy');
  }
  const addresses = [localAddressOf(enrol.listen)];
  await joinByToken({ directory: files.proxyIdentity, addresses, domain, token, as: { role: 'proxy', name } });
}
