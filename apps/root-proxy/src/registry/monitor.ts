import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { MemberMonitor } from '@xylem/net';
import type { TransportSelector } from '@xylem/net';
import { systemResolver } from '@xylem/net/resolve';
import type { TlsSource } from '@xylem/pki';
import { health } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import type { RegistryChannel } from './registry-channel.ts';
import type { RegistrySession } from './session.ts';

interface RegistryMonitorOptions {
  readonly addresses: readonly string[];
  /** Set for a site proxy: the public address, at which a new connection reaches a root proxy's current registry. */
  readonly root?: string | undefined;
  readonly transport?: TransportSelector | undefined;
  readonly domain: string;
  readonly tls: TlsSource;
  readonly link: Pick<RegistryChannel, 'session'>;
}

const PROBE_TIMEOUT_MS = 3_000;
const SESSION_CHECK_MS = 15_000;
/**
 * Delay before other registries are probed. If the whole store has failed, every registry becomes unready within this
 * time.
 */
const SETTLE_MS = 4_000;
const CLOCK_WARNING_MS = 10_000;
/** The components whose problems all registries share, so that the current registry reports them for all. */
const SHARED_COMPONENTS = ['store', 'rollback'];

/**
 * Checks the readiness, clock and problems of every configured registry. Ends the current session if its registry is not ready
 * and another registry is.
 */
export class RegistryMonitor {
  readonly #options: RegistryMonitorOptions;
  readonly #members: MemberMonitor;
  readonly #timer = setInterval(() => void this.#checkSession(), SESSION_CHECK_MS).unref();
  /** Each registry's time minus this process's monotonic time, by address. */
  readonly #clocks = new Map<string, number>();
  /** What each registry last said about itself, by address. */
  readonly #reports = new Map<string, wire.DescribeResponse>();

  constructor(options: RegistryMonitorOptions) {
    this.#options = options;
    this.#members = new MemberMonitor(options.addresses, async (address) => {
      const state = await this.#probe(address);
      if (state === 'ready') return;
      // If no registry is ready, the cause is the store, which is reported by itself.
      if (state === 'unreachable' || (await this.#isAnyReady())) throw new Error(`${address} is ${state}`);
    });
  }

  listFailed(): readonly string[] {
    return this.#members.listFailed();
  }

  listWarnings(): access.HealthProblem[] {
    const failed = this.listFailed().map((address) => ({
      component: 'membership',
      detail: `the registry at ${address} is unreachable or not ready; start it or check its log`,
    }));
    // Use the current registry's clock as the reference, as `xylem doctor` does for all other clocks.
    const used = this.#options.link.session?.registry ?? '';
    const skewed = [...this.#clocks].flatMap(([address, clockMs]) => {
      const aheadMs = clockMs - (this.#clocks.get(used) ?? clockMs);
      if (Math.abs(aheadMs) <= CLOCK_WARNING_MS) return [];
      const difference = `${Math.round(Math.abs(aheadMs) / 1_000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
      const detail = `the registry at ${address} is ${difference} the registry at ${used}; synchronize the clocks with NTP`;
      return { component: 'clock', detail };
    });
    const others = [...this.#reports].flatMap(([address, report]) => (address === used ? [] : listOwnProblems(report)));
    return [...failed, ...skewed, ...others];
  }

  /** These are not among the warnings, because running without an audit file may be deliberate. */
  listWithoutAuditFile(): string[] {
    return [...this.#reports.values()].flatMap(({ registry, warnings }) =>
      warnings?.lacksAuditFile === true ? registry : [],
    );
  }

  close(): void {
    clearInterval(this.#timer);
    this.#members.close();
  }

  /**
   * Ends the session if its registry is not ready and another registry is. A registry that has lost the store keeps its
   * sessions open but sends no revocations. The health check uses the session's connection, because a new connection
   * through a load balancer might reach a different registry.
   */
  async #checkSession(): Promise<void> {
    const { session } = this.#options.link;
    if (session?.isOpen !== true) return;
    // If the health check call fails, assume that the registry is ready. Heartbeats already detect an unresponsive
    // registry.
    const isSessionReady = (): Promise<boolean> => isReady(session).catch(() => true);
    if (await isSessionReady()) return;
    await delay(SETTLE_MS, undefined, { ref: false });
    if ((await this.#isAnyReady()) && !(await isSessionReady()))
      session.abort('it is not ready, although another registry is');
  }

  async #isAnyReady(): Promise<boolean> {
    const { root, addresses } = this.#options;
    const candidates = root === undefined ? addresses : [root];
    return (await Promise.all(candidates.map((address) => this.#probe(address)))).includes('ready');
  }

  /** Reports whether a new connection reaches a ready registry, and reads that registry's clock. */
  async #probe(address: string): Promise<'ready' | 'not ready' | 'unreachable'> {
    const { tls, domain, root, transport } = this.#options;
    const channel = new GrpcChannel({
      address,
      resolve: systemResolver,
      transport,
      tls,
      serverName: `${root === undefined ? 'registry' : 'enrol'}.${domain}`,
      timeoutMs: PROBE_TIMEOUT_MS,
    });
    try {
      await channel.connect();
      await channel.unary(RegistryService.describe, { omitsAgents: true }, PROBE_TIMEOUT_MS).then(
        (report) => {
          this.#clocks.set(address, Number(report.clockMs) - performance.now());
          this.#reports.set(address, report);
        },
        () => this.#forget(address),
      );
      return (await isReady(channel)) ? 'ready' : 'not ready';
    } catch {
      this.#forget(address);
      return 'unreachable';
    } finally {
      channel.close();
    }
  }

  #forget(address: string): void {
    this.#clocks.delete(address);
    this.#reports.delete(address);
  }
}

/** Returns the problems of one registry's own disk, such as failing backups. */
export function listOwnProblems({
  registry,
  problems,
  warnings,
}: Pick<wire.DescribeResponse, 'registry' | 'problems' | 'warnings'>): access.HealthProblem[] {
  return [
    ...problems.flatMap(({ component, detail }) => (SHARED_COMPONENTS.includes(component) ? [] : detail)),
    ...(warnings?.audit === undefined ? [] : [warnings.audit]),
  ].map((detail) => ({ component: 'membership', detail: `registry ${registry} reports: ${detail}` }));
}

async function isReady(connection: Pick<RegistrySession, 'unary'>): Promise<boolean> {
  const { status } = await connection.unary(health.HealthService.check, { service: '' }, PROBE_TIMEOUT_MS);
  return status === health.HealthCheckResponse_ServingStatus.SERVING;
}
