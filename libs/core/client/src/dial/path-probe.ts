/** Measures the latency to a site through each root proxy that the client could use. */
import { randomInt } from 'node:crypto';
import type { Target } from '@xylem/base';
import { GrpcChannel } from '@xylem/grpc';
import { clientTransport } from '@xylem/net';
import type { TlsSource } from '@xylem/pki';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import type { ClientConfig } from '../profiles/config.ts';
import { proxyTo, rootProxies } from '../cluster/root-proxy-client.ts';

const MAX_PROBED = 8;
const PROBE_TIMEOUT_MS = 3_000;
/** Number of calls per measurement. The fastest call counts, because the first shares the CPU with other handshakes. */
const SAMPLES = 3;
/** Minimum latency gain that justifies bypassing the load balancer. */
const MIN_GAIN_MS = 10;

export interface PathProbe extends access.FindPathResponse {
  readonly address: string;
  /** Round-trip time between the client and the root proxy. */
  readonly roundTripMs: number;
}

/**
 * Returns the root proxy address to prefer, or undefined to use the first configured address.
 *
 * @param current The currently preferred address, which is measured again.
 */
export async function findShortestPath(
  config: ClientConfig,
  tls: TlsSource,
  { target, current }: { readonly target: Target; readonly current: string | undefined },
  signal: AbortSignal,
): Promise<string | undefined> {
  const [first = '', ...known] = new Set(rootProxies(config));
  const probe = (address: string): Promise<PathProbe | undefined> => probePath(config, tls, address, target, signal);
  const usual = await probe(first);
  if (usual?.isOnAll === true && usual.roundTripMs + (usual.tunnelRoundTripMs ?? 0) < MIN_GAIN_MS) return undefined;
  const listed = known.filter((address) => config.root.includes(address) || usual?.holders.includes(address) === true);
  const others = listed.filter((address) => address !== current);
  while (others.length > MAX_PROBED) others.splice(randomInt(others.length), 1);
  const probes = await Promise.all([...listed.filter((address) => address === current), ...others].map(probe));
  return selectPath(
    usual,
    probes.filter((each) => each !== undefined),
  );
}

/** Selects the fastest root proxy that has a tunnel to the site. A root proxy without a tunnel would only add a hop. */
export function selectPath(usual: PathProbe | undefined, others: readonly PathProbe[]): string | undefined {
  const holders = [...(usual === undefined ? [] : [usual]), ...others].filter(({ hasTunnel }) => hasTunnel);
  const isMeasured = holders.every(({ tunnelRoundTripMs }) => tunnelRoundTripMs !== undefined);
  // Favour the usual address only if it always reaches a root proxy that has the tunnel. During the probe, a load
  // balancer may have picked such a root proxy by chance.
  const isReliable = usual?.isOnAll === true || usual?.holders.includes(usual.address) === true;
  const handicapMs = isReliable ? -MIN_GAIN_MS : MIN_GAIN_MS;
  const lengthOf = (probe: PathProbe): number =>
    probe.roundTripMs + (isMeasured ? (probe.tunnelRoundTripMs ?? 0) : 0) + (probe === usual ? handicapMs : 0);
  const [best] = holders.toSorted((a, b) => lengthOf(a) - lengthOf(b));
  return best === usual ? undefined : best?.address;
}

/** Resolves with undefined if the root proxy is unreachable. */
async function probePath(
  { root, domain }: ClientConfig,
  tls: TlsSource,
  address: string,
  target: Target,
  signal: AbortSignal,
): Promise<PathProbe | undefined> {
  if (signal.aborted) return undefined;
  const route = { address, proxy: proxyTo(root[0] ?? ''), transport: clientTransport() };
  const channel = new GrpcChannel({ ...route, tls, serverName: domain, timeoutMs: PROBE_TIMEOUT_MS });
  const close = (): void => channel.close();
  signal.addEventListener('abort', close);
  try {
    await channel.connect();
    let probe: PathProbe | undefined;
    for (let sample = 0; sample < SAMPLES; sample += 1) {
      const startedAt = performance.now();
      const response = await channel.unary(AccessService.findPath, { target }, PROBE_TIMEOUT_MS);
      const roundTripMs = Math.min(performance.now() - startedAt, probe?.roundTripMs ?? Infinity);
      probe = { ...response, address, roundTripMs };
    }
    return probe;
  } catch {
    return undefined;
  } finally {
    signal.removeEventListener('abort', close);
    close();
  }
}
