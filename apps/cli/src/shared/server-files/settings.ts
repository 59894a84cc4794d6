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
  const outcome = readConfig({ argv: ['--config', files.proxy], env: {} });
  if (outcome.kind !== 'loaded' || outcome.config.access === undefined) return outcome;
  // `access.listen` holds a previous port. Move the port to `extraListen`, so that the server starts even if that port
  // cannot be bound.
  const { access, ...config } = outcome.config;
  const warnings = outcome.warnings?.filter((line) => !line.includes('access.listen')) ?? [];
  return { ...outcome, warnings, config: { ...config, extraListen: [access.listen, ...config.extraListen] } };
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
