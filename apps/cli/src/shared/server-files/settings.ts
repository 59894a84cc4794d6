import { loadRegistryConfig } from '@xylem/registry/config';
import type { RegistrySettings } from '@xylem/registry/config';
import { readConfig } from '@xylem/root-proxy/config';
import type { ProxyConfig } from '@xylem/root-proxy/config';
import { formatHostPort, localHostFor, readHostPort } from '@xylem/net';
import type { HostPort } from '@xylem/net';
import type { ConfigResult } from '@xylem/service';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import type { ServerFiles } from './files.ts';

export interface ServerSettings {
  readonly registry: RegistrySettings;
  readonly proxy: ProxyConfig;
}

export function loadOwnRegistry(files: ServerFiles): ConfigResult<RegistrySettings> {
  return loadRegistryConfig({ argv: ['--config', files.registry], env: {} });
}

export function loadOwnProxy(files: ServerFiles): ConfigResult<ProxyConfig> {
  return readConfig({ argv: ['--config', files.proxy], env: {} });
}

/** Loads both configuration files. Warnings are omitted, because each process prints those for its own file. */
export function loadServer(files: ServerFiles): ConfigResult<ServerSettings> {
  const registry = loadOwnRegistry(files);
  if (registry.kind !== 'loaded') return registry;
  const proxy = loadOwnProxy(files);
  if (proxy.kind !== 'loaded') return proxy;
  return { kind: 'loaded', config: { registry: registry.config, proxy: proxy.config }, exitOnStdinEnd: false };
}

/** Returns the options for administering this server's own registry. */
export function serverAdminFlags(registry: RegistrySettings, files: ServerFiles): AdminFlags {
  return {
    adminDir: files.admin,
    registry: [formatHostPort(localAddressOf(registry.listen))],
    domain: registry.domain,
  };
}

/** Returns the address at which this machine reaches its own listener. */
export function localAddressOf(listen: string): HostPort {
  const { host, port } = readHostPort(listen);
  return { host: localHostFor(host), port };
}
