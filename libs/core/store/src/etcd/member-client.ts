import type { Etcd3, IOptions } from 'etcd3';
import { clientOptions, isSecure } from './endpoints.ts';
import type { EtcdEndpoint, EtcdTls } from './endpoints.ts';

/** The etcd3 client of one etcd member. */
export interface MemberClient {
  send<T>(request: (client: Etcd3) => Promise<T>): Promise<T>;
  close(): void;
}

/**
 * Returns a client that connects on first use. etcd3's fault handling is disabled, because it retries transactions
 * whose outcome is unknown and blocks calls for 5 s after three failures. The package is imported lazily, because it
 * uses 19 MB that a registry with an embedded store does not need.
 */
export async function openMemberClient(endpoint: EtcdEndpoint, tls: EtcdTls | undefined): Promise<MemberClient> {
  // In the bundled build, CommonJS packages have only a default export.
  const [{ default: etcd3 }, { default: cockatiel }] = await Promise.all([import('etcd3'), import('cockatiel')]);
  const faultHandling = { global: cockatiel.noop, host: () => cockatiel.noop };
  const create = (): Etcd3 => new etcd3.Etcd3({ ...options(endpoint, tls), faultHandling });
  let current = create();
  let isClosed = false;
  return {
    async send(request) {
      const client = current;
      try {
        return await request(client);
      } catch (error) {
        // After every recoverable error, such as a timeout, etcd3 closes the client's newest connection. Later requests
        // use a new client, so that the other failures on the old connection do not close the new connection too.
        if (client === current && !isClosed && error instanceof Error && etcd3.isRecoverableError(error)) {
          current = create();
          setImmediate(() => client.close());
        }
        throw error;
      }
    },
    close() {
      isClosed = true;
      current.close();
    },
  };
}

function options(endpoint: EtcdEndpoint, tls: EtcdTls | undefined): IOptions {
  const common: IOptions = {
    hosts: endpoint.url.replace(/\/$/, ''),
    grpcOptions: clientOptions(endpoint, tls),
  };
  if (tls === undefined || !isSecure([endpoint])) return common;
  const { ca, cert, key } = tls;
  const credentials = {
    rootCertificate: Buffer.from(ca),
    ...(key === undefined ? {} : { privateKey: Buffer.from(key) }),
    ...(cert === undefined ? {} : { certChain: Buffer.from(cert) }),
  };
  return { ...common, credentials };
}
