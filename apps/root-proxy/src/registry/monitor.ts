import { GrpcChannel } from '@xylem/grpc';
import { MemberMonitor } from '@xylem/net';
import type { TlsSource } from '@xylem/pki';
import { health } from '@xylem/wire';

const PROBE_TIMEOUT_MS = 3_000;

/** Checks the readiness of every configured registry, including those that this root proxy is not using. */
export function monitorRegistries(addresses: readonly string[], domain: string, tls: TlsSource): MemberMonitor {
  return new MemberMonitor(addresses, async (address) => {
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${domain}`, timeoutMs: PROBE_TIMEOUT_MS });
    try {
      await channel.connect();
      const { status } = await channel.unary(health.HealthService.check, { service: '' }, PROBE_TIMEOUT_MS);
      if (status !== health.HealthCheckResponse_ServingStatus.SERVING) throw new Error(`${address} is not ready`);
    } finally {
      channel.close();
    }
  });
}
