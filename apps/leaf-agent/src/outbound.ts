/** How the agent connects to root proxies and registries: the addresses, the transport and the HTTP proxy. */
import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { connect } from 'node:tls';
import type { AgentConfig } from '@xylem/agent/config';
import { errorMessage } from '@xylem/base';
import { CredentialError, connectVerified } from '@xylem/api';
import { readSecret } from '@xylem/pki';
import type { EnrolmentAddress } from '@xylem/pki';
import { HttpProxy, openTls, readHostPort, RootAddresses, TransportSelector } from '@xylem/net';
import { ServerLocator } from '@xylem/net/server-locator';
import { isVolatile } from '@xylem/platform';
import { httpProxyFor, EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import { AddressFinder } from './discovery/address-finder.ts';

const PROBE_TIMEOUT_MS = 10_000;

export type OutboundRoute = Pick<EnrolmentAddress, 'via' | 'transport'>;

/** Returns the addresses at which the agent reaches a registry. */
export function listRegistries({ identity, root }: AgentConfig, route: OutboundRoute): readonly EnrolmentAddress[] {
  return (identity.enrol ?? [root]).map((text) => ({ ...readHostPort(text), ...route }));
}

export interface Outbound {
  readonly proxy: HttpProxy | undefined;
  /** Chooses between direct TLS and a WebSocket, and sends the dials for `root` to the address in use. */
  readonly transport: TransportSelector;
  /** Undefined if `learnAddresses` is off. */
  readonly finder?: AddressFinder | undefined;
}

/** Rejects like `openHttpProxy`. The caller must close the finder. */
export async function openOutbound(config: AgentConfig, log: Log): Promise<Outbound> {
  const { root, identity, transport: mode } = config;
  const proxy = await openHttpProxy(config);
  // Choose the HTTP proxy for each address, because NO_PROXY may match only some of them.
  const proxyTo = (address: string): HttpProxy | undefined =>
    address === root || config.proxyFile !== undefined ? proxy : httpProxyFor(address);
  const locator = new ServerLocator({ directory: identity.dir });
  const probe = async (address: string): Promise<void> =>
    probeAddress(config, address, { via: proxyTo(address), transport: new TransportSelector({ mode, locator }) });
  const addresses = new RootAddresses(identity.dir, root);
  const finder = config.learnAddresses
    ? new AddressFinder({ addresses, probe, log, isVolatile: isVolatile(identity.dir) })
    : undefined;
  const transport = new TransportSelector({
    mode,
    locator,
    directory: identity.dir,
    toleratesOverload: true,
    onChange: (address, choice) => log.info(EVENT.transportChanged, { root: address, ...choice }),
    redirect: (given) => {
      if (finder === undefined || given[0] !== root) return undefined;
      const { inUse } = finder;
      const onSettled = (answered: string | undefined): void => finder.dialled(inUse, answered !== undefined);
      return { address: given.map(() => inUse), proxy: proxyTo(inUse), onSettled };
    },
  });
  return { proxy, transport, finder };
}

/**
 * Resolves if a server at the address has a certificate from this agent's CA. Unless `tls` is configured, the probe
 * connects to the enrolment service, which also works with an expired certificate and after a CA rotation.
 */
async function probeAddress(
  { domain, identity, tls }: AgentConfig,
  address: string,
  route: OutboundRoute,
): Promise<void> {
  const ca = await readFile(tls?.ca ?? join(identity.dir, 'ca.pem'), 'utf8');
  const dial = { address, proxy: route.via, transport: route.transport, timeoutMs: PROBE_TIMEOUT_MS };
  const socket = await (tls === undefined
    ? connectVerified({ ...readHostPort(address), ...route, timeoutMs: PROBE_TIMEOUT_MS }, domain, ca)
    : openTls(dial, (tcp) => connect({ socket: tcp, ca, servername: domain, ALPNProtocols: ['h2'] })));
  socket.destroy();
}

/**
 * Returns the HTTP proxy to connect through, if any. Rejects with CredentialError or KeyFileError if the proxy setting
 * is invalid.
 */
async function openHttpProxy({ proxyFile, root }: AgentConfig): Promise<HttpProxy | undefined> {
  const url = proxyFile === undefined ? undefined : await readSecret(proxyFile, 'URL of an HTTP proxy');
  // An earlier `xylem join` added https:// to a URL without a scheme in the file `http-proxy`, even though such a proxy
  // does not use TLS.
  const allowPlainCredentials = basename(proxyFile ?? '') === 'http-proxy';
  try {
    return url === undefined ? httpProxyFor(root) : new HttpProxy(url.reveal(), { allowPlainCredentials });
  } catch (error) {
    const key = proxyFile === undefined ? 'HTTPS_PROXY' : `proxyFile: ${proxyFile}`;
    throw new CredentialError(`${key}: ${errorMessage(error)}`, { cause: error });
  }
}
