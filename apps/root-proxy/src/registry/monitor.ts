import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { MemberMonitor } from '@xylem/net';
import type { TlsSource } from '@xylem/pki';
import { health } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { RegistryChannel } from './registry-channel.ts';
import type { RegistrySession } from './session.ts';

interface RegistryMonitorOptions {
  readonly addresses: readonly string[];
  readonly domain: string;
  readonly tls: TlsSource;
  readonly link: Pick<RegistryChannel, 'session'>;
}

const PROBE_TIMEOUT_MS = 3_000;
const SESSION_CHECK_MS = 15_000;
/** If the whole store fails, every registry has noticed that by then. */
const SETTLE_MS = 4_000;
const CLOCK_WARNING_MS = 10_000;

/** Checks the readiness and the clock of every configured registry, and leaves one that is not ready. */
export class RegistryMonitor {
  readonly #options: RegistryMonitorOptions;
  readonly #members: MemberMonitor;
  readonly #timer = setInterval(() => void this.#checkSession(), SESSION_CHECK_MS).unref();
  /** Each registry's time minus this process's monotonic time, by address. */
  readonly #clocks = new Map<string, number>();

  constructor(options: RegistryMonitorOptions) {
    this.#options = options;
    this.#members = new MemberMonitor(options.addresses, async (address) => {
      if (!(await this.#probe(address))) throw new Error(`${address} is not ready`);
    });
  }

  listWarnings(): access.HealthProblem[] {
    const failed = this.#members.listFailed().map((address) => ({
      component: 'membership',
      detail: `the registry at ${address} is unreachable or not ready; see its log, or remove it from registries`,
    }));
    // `xylem doctor` compares the registry in use with all other clocks.
    const used = this.#options.link.session?.registry ?? '';
    const skewed = [...this.#clocks].flatMap(([address, clockMs]) => {
      const aheadMs = clockMs - (this.#clocks.get(used) ?? clockMs);
      if (Math.abs(aheadMs) <= CLOCK_WARNING_MS) return [];
      const difference = `${Math.round(Math.abs(aheadMs) / 1_000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
      const detail = `the registry at ${address} is ${difference} the registry at ${used}; synchronize the clocks with NTP`;
      return { component: 'clock', detail };
    });
    return [...failed, ...skewed];
  }

  close(): void {
    clearInterval(this.#timer);
    this.#members.close();
  }

  /**
   * A registry that has lost the store keeps its sessions, to outlast an outage, but sends no revocations. It is asked on
   * the session's own connection, because its address may be a load balancer that now leads to another registry.
   */
  async #checkSession(): Promise<void> {
    const { addresses, link } = this.#options;
    const { session } = link;
    if (session?.isOpen !== true) return;
    // The session's heartbeats detect a registry that does not answer.
    const isSessionReady = (): Promise<boolean> => isReady(session).catch(() => true);
    if (await isSessionReady()) return;
    await delay(SETTLE_MS, undefined, { ref: false });
    const ready = await Promise.all(addresses.map((address) => this.#probe(address)));
    if (ready.includes(true) && !(await isSessionReady()))
      session.abort('it is not ready, although another registry is');
  }

  /** Reports whether a new connection reaches a ready registry, and reads that registry's clock. */
  async #probe(address: string): Promise<boolean> {
    const { tls, domain } = this.#options;
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${domain}`, timeoutMs: PROBE_TIMEOUT_MS });
    try {
      await channel.connect();
      await channel.unary(RegistryService.describe, { omitsAgents: true }, PROBE_TIMEOUT_MS).then(
        ({ clockMs }) => this.#clocks.set(address, Number(clockMs) - performance.now()),
        () => this.#clocks.delete(address),
      );
      return await isReady(channel);
    } catch {
      this.#clocks.delete(address);
      return false;
    } finally {
      channel.close();
    }
  }
}

async function isReady(connection: Pick<RegistrySession, 'unary'>): Promise<boolean> {
  const { status } = await connection.unary(health.HealthService.check, { service: '' }, PROBE_TIMEOUT_MS);
  return status === health.HealthCheckResponse_ServingStatus.SERVING;
}
