/** Finds the services that exist but are not connected to this root proxy. See the registry's `ServiceRoster`. */
import type { MethodDefinition } from '@grpc/grpc-js';
import { explain, suggest } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { GrpcChannel } from '@xylem/grpc';
import { systemResolver } from '@xylem/net/resolve';
import type { TlsSource } from '@xylem/pki';
import { listReplicas } from '@xylem/proxy/replicas';
import type { ReplicaFiles } from '@xylem/proxy/replicas';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import type { RegistryChannel } from './registry-channel.ts';

export interface ClusterRosterDeps {
  readonly proxy: string;
  readonly domain: string;
  readonly tls: TlsSource;
  /** The configured addresses of the registries. */
  readonly addresses: readonly string[];
  readonly hasBucket: boolean;
  readonly replicasDir: string | undefined;
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly peers: { names(): readonly string[] };
}

export interface Absent {
  /** The registries other than that of this root proxy's session. */
  readonly registries: readonly wire.KnownRegistry[];
  /** The replicas whose files this root proxy can read, and that do not answer for themselves. */
  readonly replicas: readonly ReplicaFiles[];
  /** Why the peers may not hold every open connection, one sentence for each cause. */
  readonly connectionGaps: readonly string[];
  /** Why the peers, `replicas` and the bucket may not hold every audit event and recording. */
  readonly fileGaps: readonly string[];
  /** The fields of those `fileGaps` whose remedy has an action. */
  readonly explanations?: ReadonlyMap<string, Explanation>;
}

interface RegistryConnections {
  /** Rejects with the cause and the remedy if the registry is not reachable. */
  find(registry: wire.KnownRegistry): Promise<Pick<GrpcChannel, 'unary'>>;
  close(): void;
}

const LIST_MS = 3_000;
const CONNECT_MS = 3_000;

export class ClusterRoster {
  readonly #deps: ClusterRosterDeps;

  constructor(deps: ClusterRosterDeps) {
    this.#deps = deps;
  }

  /**
   * Never rejects.
   *
   * @param sinceMs The start of the period of interest. A root proxy that had been retired by then is not missing.
   */
  listAbsent(sinceMs: number): Promise<Absent> {
    return this.#list(sinceMs, LIST_MS, this.#deps.replicasDir);
  }

  /** Like `connectionGaps` of `listAbsent`, but does not wait for the replicas' volume. Never rejects. */
  async listConnectionGaps(deadlineMs: number): Promise<readonly string[]> {
    return (await this.#list(Date.now(), deadlineMs, undefined)).connectionGaps;
  }

  async #list(sinceMs: number, deadlineMs: number, replicasDir: string | undefined): Promise<Absent> {
    const { proxy, link, peers, hasBucket } = this.#deps;
    const { replicas: readable, problems } = await listReplicas(replicasDir);
    const isAbsent = (name: string): boolean => name !== proxy && !peers.names().includes(name);
    const listAbsentReplicas = (): readonly ReplicaFiles[] => readable.filter(({ name }) => isAbsent(name));
    try {
      const { otherRegistries, runningProxies, stoppedProxies, siteProxies, retiredReplicas } = await link.unary(
        RegistryService.listServices,
        { sinceMs },
        deadlineMs,
      );
      const isReadable = (name: string): boolean =>
        readable.some((each) => each.name === name) && retiredReplicas.includes(name);
      // A root proxy that is cut off keeps its connections. One that stopped in order has uploaded its files, unless it
      // is a site proxy.
      const lost = runningProxies
        .filter(isAbsent)
        .map((name) => `root proxy ${name} has no connection to a registry (see: xylem doctor)`);
      const stopped = stoppedProxies
        .filter((name) => isAbsent(name) && !isReadable(name) && (!hasBucket || siteProxies.includes(name)))
        .map((name): [string, Explanation] => {
          const cause = `root proxy ${name} is stopped`;
          const remedy = suggest('revoke-certificate', `proxy/${name}`, 'if that is for good, copy its files, and');
          return [`${cause} (${remedy.text})`, explain(cause, remedy)];
        });
      const explanations = new Map(stopped);
      return {
        registries: otherRegistries,
        replicas: listAbsentReplicas(),
        connectionGaps: lost,
        fileGaps: [...lost, ...explanations.keys(), ...problems],
        explanations,
      };
    } catch {
      const gaps = ['no registry responded with the list of services'];
      return { registries: [], replicas: listAbsentReplicas(), connectionGaps: gaps, fileGaps: gaps };
    }
  }

  /** Calls a registry on a connection of its own. */
  async callRegistry<Request, Response>(
    registry: wire.KnownRegistry,
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs: number,
  ): Promise<Response> {
    const connections = this.openRegistries();
    try {
      return await (await connections.find(registry)).unary(method, request, deadlineMs);
    } finally {
      connections.close();
    }
  }

  /**
   * The address that a registry knows itself by may not be reachable from here, so the configured addresses are tried
   * too, and the certificate tells which registry has answered. Each address is dialled once, however many are sought.
   */
  openRegistries(): RegistryConnections {
    const { domain, tls, addresses } = this.#deps;
    const options = { resolve: systemResolver, tls, serverName: `registry.${domain}`, timeoutMs: CONNECT_MS };
    const dials = new Map<string, { readonly channel: GrpcChannel; readonly connected: Promise<unknown> }>();
    const connect = async (address: string, id: string): Promise<GrpcChannel> => {
      const { channel, connected } = dials.getOrInsertComputed(address, () => {
        const opened = new GrpcChannel({ ...options, address });
        return { channel: opened, connected: opened.connect() };
      });
      await connected;
      if (channel.peer?.uris.includes(`spiffe://${domain}/registry/${id}`) === true) return channel;
      throw new Error('another registry answered');
    };
    return {
      find: ({ id, address: own }) =>
        Promise.any([own, ...addresses].map((address) => connect(address, id))).catch((cause: unknown) => {
          const problem = own === '' ? 'it has not started since the restore' : `it is not reachable at ${own}`;
          const remedy = `if it is gone for good, copy its audit files, and run: xylem identities rm registry/${id}`;
          throw new Error(`${problem} (${remedy})`, { cause });
        }),
      close: () => dials.forEach(({ channel }) => channel.close()),
    };
  }
}
