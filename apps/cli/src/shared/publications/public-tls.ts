/** Opens TLS connections to a deployment's public address, as a visitor would. */
import { readFileSync } from 'node:fs';
import { connect } from 'node:tls';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { ConnectError, openTls } from '@xylem/net';
import { identityFiles, proxyTo } from '@xylem/client/cluster/root-proxy-client';
import type { ClientConfig } from '@xylem/client/profiles/config';

export const TIMEOUT_MS = 15_000;

/** Failures of a handshake that do not show who has the port. */
const NO_ANSWER: ReadonlySet<ConnectError['reason']> = new Set(['timeout', 'server-closed', 'not-tls']);

export function connectToRoot(address: string, options: ConnectionOptions): Promise<TLSSocket> {
  const route = { address, proxy: proxyTo(address), timeoutMs: TIMEOUT_MS };
  return openTls(route, (socket) => connect({ ...options, socket, ALPNProtocols: ['http/1.1'] }));
}

/** Returns the deployment's address if a program other than a root proxy answers the TLS handshake there. */
export async function findTlsTermination({
  root: [address = ''],
  identityDir,
  domain,
}: Pick<ClientConfig, 'root' | 'identityDir' | 'domain'>): Promise<string | undefined> {
  try {
    (await connectToRoot(address, { servername: domain, ca: readFileSync(identityFiles(identityDir).ca) })).destroy();
    return undefined;
  } catch (error) {
    return error instanceof ConnectError && error.stage === 'tls' && !NO_ANSWER.has(error.reason) ? address : undefined;
  }
}
