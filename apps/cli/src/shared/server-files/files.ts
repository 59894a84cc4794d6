import { existsSync } from 'node:fs';
import { isIP, isIPv4 } from 'node:net';
import { join } from 'node:path';
import { formatHostPort, parseAddress, parseHostPort } from '@xylem/net';
import { errorMessage, parsePort, isUdp } from '@xylem/base';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { reachableHost } from '@xylem/service';
import { parseDocument } from 'yaml';
import { checkAddressPath } from '@xylem/client/terminal/address-paths';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { YamlText } from '@xylem/service/yaml-text';
import {
  editConfig,
  loopbackAddress,
  createServiceDirectory,
  portProblem,
  writeConfig,
} from '@xylem/client/host/service-directory';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { portOf } from '../admin/address-usage.ts';
import { readListeners, setEarlierListeners } from './ports.ts';

/**
 * Paths in the data directory of `xylem server`. The layout matches that of a standalone registry and root proxy, so
 * that a deployment can migrate to standalone services. The directory holds registry.yaml and root-proxy.yaml, the
 * registry's store.db and admin/, and the root proxy's identity in p1/.
 */
export interface ServerFiles {
  readonly directory: string;
  readonly registry: string;
  readonly proxy: string;
  readonly admin: string;
  readonly proxyIdentity: string;
  readonly proxyAudit: string;
}

export interface ServerAddresses {
  /** Public host name or IP address. */
  readonly address?: string;
  readonly port?: string;
  /** Additional ports to listen on (`keepPort`), and previous ports to close (`closePort`). */
  readonly keepPort?: readonly string[];
  readonly closePort?: readonly string[];
  /** Address at which root proxies on other machines reach this server. */
  readonly private?: string;
  /** Contact email address for the ACME account. For this and the next three, false removes the saved setting. */
  readonly acme?: string | false;
  readonly acmeDirectory?: string | false;
  readonly acmeProfile?: string | false;
  /** The port that redirects to HTTPS, or true for port 80. */
  readonly httpRedirect?: string | boolean;
  /** Address of the plain HTTP listener for a load balancer that terminates TLS. */
  readonly httpListen?: string;
  /** Addresses or networks of the balancers whose X-Forwarded-For header is trusted. */
  readonly httpBalancer?: readonly string[];
}

const PUBLIC_PORT = 7_200;
const HTTP_PORT = 80;
const HTTPS_PORT = 443;
const LOOPBACK_HOST = /^(?:127\.|::1$|localhost$)/;
export const PORTS = { registry: 7_100, enrol: 7_101, peer: 7_201, registryOps: 9_100, proxyOps: 9_101 } as const;
/** A drill avoids the usual ports even while they are free, because the original may be restarting on this machine. */
const DRILL_PORT_OFFSET = 200;

export function serverFiles(directory: string): ServerFiles {
  return {
    directory,
    registry: join(directory, 'registry.yaml'),
    proxy: join(directory, 'root-proxy.yaml'),
    admin: join(directory, 'admin'),
    proxyIdentity: join(directory, 'p1'),
    proxyAudit: join(directory, 'root-proxy.audit'),
  };
}

/** Writes the configuration of a new server, or applies the flags to an existing one. Rejects with a CommandError. */
export async function prepareFiles(files: ServerFiles, flags: ServerAddresses): Promise<void> {
  checkPaths(files, flags);
  const http = readHttpFlags(flags);
  const hasHttpListener = existsSync(files.registry) && readText(files.proxy, ['http', 'listen']) !== '';
  if (flags.httpListen !== undefined || hasHttpListener) await applyBalancerAddress(files, flags, hasHttpListener);
  else await applyOwnAddress(files, flags);
  const isLocal = !hasHttpListener && LOOPBACK_HOST.test(parseHostPort(http.listen ?? '')?.host ?? '');
  const keys = { ...(isLocal && { balancers: ['127.0.0.0/8', '::1/128'] }), ...http };
  if (Object.keys(keys).length > 0) change(files.proxy, { http: keys });
  applyAcme(files.registry, flags);
  applyRedirect(files.proxy, flags);
  if (flags.private !== undefined) exposeToPeers(files, readPrivateHost(flags.private));
  applyEarlierPorts(files.proxy, flags);
}

function applyAcme(registryFile: string, { acme, acmeDirectory, acmeProfile }: ServerAddresses): void {
  const given = Object.entries({ contact: acme, directory: acmeDirectory, profile: acmeProfile });
  const values = given.filter(([, value]) => typeof value === 'string');
  if (acme === false && values.length > 0)
    throw new CommandError(STATUS.usage, '--no-acme removes all ACME settings; omit the other --acme options');
  if (acme === false) return edit(registryFile, (yaml) => yaml.delete('acme'));
  if (values.length > 0) change(registryFile, { acme: Object.fromEntries(values) });
  for (const [key, value] of given) if (value === false) edit(registryFile, (yaml) => yaml.delete(key, ['acme']));
}

function applyRedirect(proxyFile: string, { httpRedirect }: ServerAddresses): void {
  if (httpRedirect === undefined) return;
  if (httpRedirect === false) return edit(proxyFile, (yaml) => yaml.delete('redirect', ['http']));
  const port = httpRedirect === true ? HTTP_PORT : readPort(httpRedirect, '--http-redirect');
  const { main, http, earlier } = readListeners(proxyFile);
  if ([main, http, ...earlier].some((address) => portOf(address) === port))
    throw new CommandError(STATUS.usage, `the server already uses port ${port}; give --http-redirect another port`);
  change(proxyFile, { http: { redirect: `[::]:${port}` } });
}

/** Changes the main port and keeps the previous one, in one write, so that an interrupted command loses neither. */
function setMainPort(proxyFile: string, port: number): void {
  edit(proxyFile, (yaml) => {
    const { main, earlier } = readListeners(proxyFile);
    const kept = [...earlier, main].filter((address) => portOf(address) !== port);
    return setEarlierListeners(yaml, kept).merge([], { listen: `[::]:${port}` });
  });
}

function applyEarlierPorts(proxyFile: string, { keepPort = [], closePort = [], httpListen }: ServerAddresses): void {
  if (keepPort.length + closePort.length === 0 && httpListen === undefined) return;
  const { main, http, earlier } = readListeners(proxyFile);
  const closed = closePort.map((text) => readPort(text, '--close-port'));
  if (closed.includes(portOf(main)))
    throw new CommandError(
      STATUS.usage,
      `cannot close ${portOf(main)}, which is the main port; choose another with --port`,
    );
  const added = keepPort.map((text) => `[::]:${readPort(text, '--keep-port')}`);
  const byPort = new Map([...earlier, ...added].map((address) => [portOf(address), address]));
  for (const port of [...closed, portOf(main), portOf(http)]) byPort.delete(port);
  edit(proxyFile, (yaml) => setEarlierListeners(yaml, [...byPort.values()]));
}

/**
 * Rejects a new address that contains a URL path. If the address is already configured, only warns, so that an existing
 * command line still starts the server.
 */
function checkPaths(files: ServerFiles, { address = '', private: privateHost = '' }: ServerAddresses): void {
  const exists = existsSync(files.registry);
  const isKnown =
    exists && parseAddress(readText(files.registry, ['root']), 0)?.host === parseAddress(address, 0)?.host;
  checkAddressPath('--address', address, isKnown ? 'warn' : 'refuse');
  checkAddressPath('--private', privateHost, exists ? 'warn' : 'refuse');
}

/** Applies `--address` and `--port` for a server that clients reach directly. Both name the same port. */
async function applyOwnAddress(files: ServerFiles, flags: ServerAddresses): Promise<void> {
  const { host: publicHost, port } = readPublicAddress(flags);
  if (!existsSync(files.registry)) await writeFirst(files, port ?? PUBLIC_PORT);
  const root = readText(files.registry, ['root']);
  const known = parseAddress(root, PUBLIC_PORT);
  if (flags.address !== undefined || port !== undefined) {
    const host = publicHost ?? known?.host ?? reachableHost('0.0.0.0:0');
    change(files.registry, { root: hostPort(host, port ?? known?.port ?? PUBLIC_PORT) });
  }
  if (port !== undefined) setMainPort(files.proxy, port);
  else if (publicHost !== undefined && !isIPv4(publicHost)) addIpv6Listener(files.proxy);
}

/** Applies the flags for a server behind an HTTP balancer. `--address` names the balancer, and `--port` the TLS port. */
async function applyBalancerAddress(files: ServerFiles, flags: ServerAddresses, isKnown: boolean): Promise<void> {
  const port = flags.port === undefined ? undefined : readPort(flags.port);
  const balancer = flags.address === undefined ? undefined : readHost(flags.address, '--address');
  if (balancer === undefined && !isKnown)
    throw new CommandError(STATUS.usage, '--http-listen requires --address with the host name of the load balancer');
  if (!existsSync(files.registry)) await writeFirst(files, port ?? PUBLIC_PORT);
  if (balancer !== undefined) change(files.registry, { root: hostPort(balancer.host, balancer.port || HTTPS_PORT) });
  if (port !== undefined) setMainPort(files.proxy, port);
}

/** Validates `--http-listen` and `--http-balancer`, and returns the keys of the root proxy's `http` section. */
function readHttpFlags({ httpListen, httpBalancer }: ServerAddresses): {
  readonly listen?: string;
  readonly balancers?: readonly string[];
} {
  const listen = httpListen?.replace(/^:/, '[::]:');
  if (listen !== undefined && !parseHostPort(listen)?.port) {
    const problem = `invalid --http-listen ${JSON.stringify(httpListen)}; write host:port, for example 127.0.0.1:7208`;
    throw new CommandError(STATUS.usage, problem);
  }
  return { ...(listen !== undefined && { listen }), ...(httpBalancer && { balancers: httpBalancer.map(readNetwork) }) };
}

function readNetwork(text: string): string {
  const [, address = '', prefix] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text.trim()) ?? [];
  const bits = isIPv4(address) ? 32 : 128;
  if (isIP(address) !== 0 && Number(prefix ?? bits) <= bits) return `${address}/${Number(prefix ?? bits)}`;
  const problem = `invalid --http-balancer ${JSON.stringify(text)}; write an IP address or a range such as 10.0.0.0/24`;
  throw new CommandError(STATUS.usage, problem);
}

/** Writes the configuration of a restore drill, which is reachable from other machines only if `address` is given. */
export async function writeDrillFiles(files: ServerFiles, domain: string, flags: ServerAddresses): Promise<void> {
  checkAddressPath('--address', flags.address ?? '', 'refuse');
  const { host, port: given } = readPublicAddress(flags);
  // Keep the files of an earlier drill until its store is known not to be in use.
  const previous = existsSync(files.registry) ? portOf(readListeners(files.proxy).main) : undefined;
  if (previous !== undefined && (await portProblem(previous)) !== undefined)
    throw new CommandError(STATUS.failed, `the earlier drill's port ${previous} is in use; stop that drill first`);
  const port = given ?? portOf(await loopbackAddress(PUBLIC_PORT + DRILL_PORT_OFFSET));
  const listen = host === undefined ? `127.0.0.1:${port}` : `[::]:${port}`;
  await writeFirst(files, port, { domain, listen, root: hostPort(host ?? '127.0.0.1', port) });
}

async function writeFirst(
  files: ServerFiles,
  port: number,
  drill?: { readonly domain: string; readonly listen: string; readonly root: string },
): Promise<void> {
  const internal = (usual: number): Promise<string> => loopbackAddress(usual + (drill ? DRILL_PORT_OFFSET : 0));
  const marker = drill && { drill: true, domain: drill.domain };
  const problem = await portProblem(port);
  if (problem !== undefined) throw new CommandError(STATUS.failed, problem);
  createServiceDirectory(files.directory);
  const listen = await internal(PORTS.registry);
  writeConfig(files.proxy, 'xylem server', {
    ...marker,
    id: 'p1',
    registries: [listen],
    listen: drill?.listen ?? `[::]:${port}`,
    peer: { listen: await internal(PORTS.peer) },
    identity: { dir: files.proxyIdentity },
    ops: { listen: await internal(PORTS.proxyOps) },
    audit: { file: files.proxyAudit },
    log: { level: 'warn' },
  });
  // Write this file last, because its presence marks the directory as initialized.
  writeConfig(files.registry, 'xylem server', {
    ...marker,
    id: 'r1',
    root: drill?.root ?? hostPort(reachableHost('0.0.0.0:0'), port),
    listen,
    enrol: { listen: await internal(PORTS.enrol) },
    dataDir: files.directory,
    store: { kind: 'embedded', dataDir: files.directory },
    ops: { listen: await internal(PORTS.registryOps) },
    audit: { file: join(files.directory, 'registry.audit') },
    log: { level: 'warn' },
  });
}

/** Adds IPv6 to a public listener that an earlier release configured for all IPv4 addresses only. */
function addIpv6Listener(proxyFile: string): void {
  const listen = parseHostPort(readText(proxyFile, ['listen']));
  if (listen?.host === '0.0.0.0') change(proxyFile, { listen: `[::]:${listen.port}` });
}

/** Opens the registry, enrolment and peer listeners to root proxies on other machines, which authenticate with mTLS. */
function exposeToPeers({ registry, proxy }: ServerFiles, host: string): void {
  const everywhere = (file: string, path: readonly string[]): string =>
    `[::]:${/:(\d+)$/.exec(readText(file, path))?.[1] ?? 0}`;
  const enrol = everywhere(registry, ['enrol', 'listen']);
  const peer = everywhere(proxy, ['peer', 'listen']);
  const at = (listen: string): string => hostPort(host, parseHostPort(listen)?.port ?? 0);
  change(registry, { listen: everywhere(registry, ['listen']), enrol: { listen: enrol, advertise: at(enrol) } });
  change(proxy, { peer: { listen: peer, advertise: at(peer) } });
}

function readText(file: string, path: readonly string[]): string {
  const value: unknown = parseDocument(removeByteOrderMarks(readInputFile(file))).getIn(path);
  return typeof value === 'string' ? value : '';
}

/** Merges keys into a YAML file, preserving comments and other keys. The file is written only if a value changes. */
function change(file: string, keys: Readonly<Record<string, unknown>>): void {
  edit(file, (yaml) => yaml.merge([], keys));
}

function edit(file: string, apply: (yaml: YamlText) => YamlText): void {
  editConfig(file, (text) => {
    try {
      return apply(new YamlText(text)).text;
    } catch (error) {
      throw new CommandError(STATUS.usage, `cannot edit ${file}: ${errorMessage(error)}; correct the file by hand`, {
        cause: error,
      });
    }
  });
}

/** Parses `--address`, which may include a port, as in `root.example:443` or `https://root.example/`. */
function readPublicAddress(flags: ServerAddresses): { readonly host?: string; readonly port?: number | undefined } {
  const port = flags.port === undefined ? undefined : readPort(flags.port);
  if (flags.address === undefined) return { port };
  const { host, port: own } = readHost(flags.address, '--address');
  if (own !== 0 && port !== undefined && own !== port)
    throw new CommandError(STATUS.usage, `--address has port ${own}, but --port is ${port}; give only one of them`);
  return { host, port: own === 0 ? port : own };
}

function readPrivateHost(text: string): string {
  const { host, port } = readHost(text, '--private');
  if (port === 0) return host;
  throw new CommandError(STATUS.usage, `invalid --private ${JSON.stringify(text)}; write the host without a port`);
}

/** Parses a host and optional port. The returned port is 0 if the text has none. */
function readHost(text: string, flag: string): { readonly host: string; readonly port: number } {
  const address = parseAddress(text, 0);
  if (address !== undefined) return address;
  throw new CommandError(STATUS.usage, `invalid ${flag} ${JSON.stringify(text)}; write a host name or an IP address`);
}

export function readPort(text: string, flag = '--port'): number {
  const port = parsePort(text.replace(/^0+/, ''));
  if (port !== undefined && !isUdp(port)) return port;
  throw new CommandError(STATUS.usage, `${flag} ${JSON.stringify(text)} is not a TCP port; use a number such as 443`);
}

function hostPort(host: string, port: number): string {
  const text = formatHostPort({ host, port });
  if (parseHostPort(text) !== undefined) return text;
  throw new CommandError(STATUS.usage, `${JSON.stringify(host)} is not a valid host name or IP address`);
}
