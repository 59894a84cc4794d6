/** How the agent connects to root proxies and registries: the addresses, the transport and the HTTP proxy. */
import { basename } from 'node:path';
import type { AgentConfig } from '@xylem/agent/config';
import { errorMessage } from '@xylem/base';
import { CredentialError } from '@xylem/api';
import { readSecret } from '@xylem/pki';
import type { EnrolmentAddress } from '@xylem/pki';
import { HttpProxy, parseHostPort, TransportSelector } from '@xylem/net';
import { httpProxyFor, EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';

export type OutboundRoute = Pick<EnrolmentAddress, 'via' | 'transport'>;

/** Returns the addresses at which the agent reaches a registry. */
export function listRegistries({ identity, root }: AgentConfig, route: OutboundRoute): readonly EnrolmentAddress[] {
  return (identity.enrol ?? [root]).map((text) => {
    const parsed = parseHostPort(text);
    if (parsed === undefined) throw new Error('assertion failed: configuration was not validated');
    return { ...parsed, ...route };
  });
}

/** Creates the selector that chooses between direct TLS and a WebSocket, and reports its choice. */
export function createTransportSelector(config: AgentConfig, { log, metrics }: Telemetry): TransportSelector {
  const selector = new TransportSelector({
    mode: config.transport,
    directory: config.identity.dir,
    toleratesOverload: true,
    onChange: (root, choice) => log.info(EVENT.transportChanged, { root, ...choice }),
  });
  metrics.observe(METRIC.webSocketTransport, () => Number(selector.choice(config.root).transport === 'websocket'));
  return selector;
}

/** Returns the HTTP proxy to connect through, if any. Rejects with CredentialError or KeyFileError if it is invalid. */
export async function openHttpProxy({ proxyFile, root }: AgentConfig): Promise<HttpProxy | undefined> {
  const url = proxyFile === undefined ? undefined : await readSecret(proxyFile, 'URL of an HTTP proxy');
  // In release 0.2, `xylem join` added https:// to a proxy URL without a scheme when it wrote this file, even though
  // the proxy does not use TLS.
  const allowPlainCredentials = basename(proxyFile ?? '') === 'http-proxy';
  try {
    return url === undefined ? httpProxyFor(root) : new HttpProxy(url.reveal(), { allowPlainCredentials });
  } catch (error) {
    const key = proxyFile === undefined ? 'HTTPS_PROXY' : `proxyFile: ${proxyFile}`;
    throw new CredentialError(`${key}: ${errorMessage(error)}`, { cause: error });
  }
}
