/** Sends the requests with which root proxies renew the certificates and statements of a fleet. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { RENEW_PATH } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { GrpcChannel } from '@xylem/grpc';
import { DOMAIN } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { memoryTlsSource, signRequest } from '@xylem/pki';
import type { TlsSource } from '@xylem/pki';
import { MAX_POLICY_LIFETIME_MS } from '@xylem/pki/statements';
import { RULE_REQUIREMENTS } from '@xylem/policy';
import { RenewalService } from '@xylem/wire';
import { RegistryService } from '@xylem/wire/registry';
import { siteName } from './stored-fleet.ts';
import type { RenewingMachine } from './stored-fleet.ts';

export interface ReplayedFleet {
  readonly agents: number;
  readonly tunnelsPerAgent: number;
  readonly certificateTtlMs: number;
  readonly machines: RenewingMachine[];
  /** The host:port of each registry. A request goes to the next one if it fails. */
  readonly registries: readonly string[];
}

interface ReplayedProxy {
  readonly tls: TlsSource;
  readonly channels: Map<string, GrpcChannel>;
  /** The sites whose statements are due. */
  readonly due: string[];
}

const TUNNELS_PER_PROXY = 10_000;
const STATEMENT_INTERVAL_MS = MAX_POLICY_LIFETIME_MS / 3;
/** A root proxy looks for due statements once a second, and waits for 2 s for a response. */
const TICK_MS = 1_000;
const TIMEOUT_MS = 2_000;
const STATEMENTS_PER_REQUEST = 64;

export class RenewalReplay {
  readonly counts = { certificates: 0, statements: 0, repeated: 0, failed: 0 };
  readonly #fleet: ReplayedFleet;
  readonly #proxies: readonly ReplayedProxy[];
  readonly #problems = new Set<string>();
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #sent = { ticks: 0, sites: 0, certificates: 0 };

  private constructor(fleet: ReplayedFleet, proxies: readonly ReplayedProxy[]) {
    this.#fleet = fleet;
    this.#proxies = proxies;
  }

  static async create(rig: Rig, fleet: ReplayedFleet): Promise<RenewalReplay> {
    const length = fleet.tunnelsPerAgent * Math.ceil(fleet.agents / TUNNELS_PER_PROXY);
    const proxies = Array.from({ length }, async (_, index): Promise<ReplayedProxy> => {
      const { path } = await rig.credentials(`replay-${index}`, { kind: 'proxy', proxy: `replay-${index}` });
      const read = (name: string): string => readFileSync(join(path, `${name}.pem`), 'utf8');
      const tls = memoryTlsSource({ ca: read('ca'), cert: read('cert'), key: read('key') });
      return { tls, channels: new Map(), due: [] };
    });
    return new RenewalReplay(fleet, await Promise.all(proxies));
  }

  /** Starts or continues the replay. The root proxies take turns within each second. */
  start(): void {
    const stepMs = TICK_MS / this.#proxies.length;
    const origin = performance.now() - this.#sent.ticks * stepMs;
    this.#timer = setInterval(() => {
      while (origin + this.#sent.ticks * stepMs <= performance.now()) this.#tick(this.#sent.ticks * stepMs);
    }, stepMs);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  close(): void {
    this.#isClosed = true;
    this.stop();
    for (const { channels } of this.#proxies) for (const channel of channels.values()) channel.close();
  }

  #tick(elapsedMs: number): void {
    const { agents, tunnelsPerAgent, certificateTtlMs } = this.#fleet;
    const [sent, proxies] = [this.#sent, this.#proxies];
    for (; sent.sites < (agents * elapsedMs) / STATEMENT_INTERVAL_MS; sent.sites += 1) {
      for (let tunnel = 0; tunnel < tunnelsPerAgent; tunnel += 1)
        proxies[(sent.sites * tunnelsPerAgent + tunnel) % proxies.length]?.due.push(siteName(sent.sites % agents));
    }
    const proxy = proxies[sent.ticks++ % proxies.length];
    if (proxy === undefined) return;
    for (; sent.certificates < (2 * agents * elapsedMs) / certificateTtlMs; sent.certificates += 1)
      void this.#renewCertificate(proxy);
    while (proxy.due.length > 0) void this.#renewStatements(proxy, proxy.due.splice(0, STATEMENTS_PER_REQUEST));
  }

  #renewStatements(proxy: ReplayedProxy, sites: readonly string[]): Promise<void> {
    const requests = sites.map((leaf) => ({ leaf, capabilities: { names: [RULE_REQUIREMENTS] }, isFirst: false }));
    return this.#send(proxy, async (channel) => {
      const { responses } = await channel.unary(RegistryService.getLeafPolicies, { requests }, TIMEOUT_MS);
      if (responses.length < requests.length) throw new Error('the registry did not sign every statement');
      this.counts.statements += responses.length;
    });
  }

  async #renewCertificate(proxy: ReplayedProxy): Promise<void> {
    const machine = this.#fleet.machines.shift();
    if (machine === undefined) return void (this.counts.failed += 1);
    const { address, certificate: cert, generation, keys } = machine;
    const signed = signRequest(RENEW_PATH, { ca: '', cert, key: keys[0].key.reveal() }, keys[1].request);
    const request = { address, body: JSON.stringify({ generation, ...signed }) };
    await this.#send(proxy, async (channel) => {
      const { status, body } = await channel.unary(RenewalService.renew, request, TIMEOUT_MS);
      if (status !== 200) throw new Error(body);
      const issued = JSON.parse(body) as Pick<RenewingMachine, 'certificate' | 'generation'>;
      machine.certificate = issued.certificate;
      machine.generation = issued.generation;
      machine.keys = [keys[1], keys[0]];
      this.counts.certificates += 1;
    });
    this.#fleet.machines.push(machine);
  }

  async #send({ tls, channels }: ReplayedProxy, call: (channel: GrpcChannel) => Promise<void>): Promise<void> {
    for (const [attempt, address] of this.#fleet.registries.entries()) {
      if (attempt > 0) this.counts.repeated += 1;
      let channel = channels.get(address);
      if (channel === undefined) {
        channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}`, timeoutMs: TIMEOUT_MS });
        channels.set(address, channel);
        void channel.lost.then(() => channels.delete(address));
      }
      try {
        await channel.connect();
        return await call(channel);
      } catch (error) {
        if (this.#isClosed) return;
        const problem = `a renewal at ${address} failed: ${errorMessage(error)}`;
        if (!this.#problems.has(problem)) console.error(problem);
        this.#problems.add(problem);
      }
    }
    this.counts.failed += 1;
  }
}
