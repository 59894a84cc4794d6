import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { MemberMonitor } from '@xylem/net';
import type { TlsSource } from '@xylem/pki';
import { health } from '@xylem/wire';
import type { RegistryChannel } from './link.ts';

interface RegistryMonitorOptions {
  readonly addresses: readonly string[];
  readonly domain: string;
  readonly tls: TlsSource;
  readonly link: Pick<RegistryChannel, 'session'>;
}

const PROBE_TIMEOUT_MS = 3_000;
/** If the whole store fails, every registry has noticed that by then. */
const SETTLE_MS = 4_000;

/**
 * Checks the readiness of every configured registry. A registry that has lost the store keeps its sessions, to outlast an
 * outage, but sends no revocations. The root proxy therefore leaves it if another registry is ready.
 */
export function monitorRegistries({ addresses, domain, tls, link }: RegistryMonitorOptions): MemberMonitor {
  const isReady = async (address: string): Promise<boolean> => {
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${domain}`, timeoutMs: PROBE_TIMEOUT_MS });
    try {
      await channel.connect();
      const { status } = await channel.unary(health.HealthService.check, { service: '' }, PROBE_TIMEOUT_MS);
      return status === health.HealthCheckResponse_ServingStatus.SERVING;
    } catch {
      return false;
    } finally {
      channel.close();
    }
  };
  return new MemberMonitor(addresses, async (address, index) => {
    if (await isReady(address)) return;
    const { session } = link;
    if (session?.registry === address) {
      await delay(SETTLE_MS, undefined, { ref: false });
      const ready = await Promise.all(addresses.map(isReady));
      if (!ready[index] && ready.includes(true)) session.abort('it is not ready, although another registry is');
    }
    throw new Error(`${address} is not ready`);
  });
}
