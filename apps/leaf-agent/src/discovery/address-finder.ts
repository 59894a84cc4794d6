import { backoffMs, equalJitterMs } from '@xylem/base';
import type { RootAddresses } from '@xylem/net';
import type { AddressStatement } from '@xylem/pki/statements';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { tunnel } from '@xylem/wire';

export interface AddressFinderDeps {
  readonly addresses: RootAddresses;
  /** Resolves if this agent's deployment answers at the address. The promise must settle within a deadline. */
  readonly probe: (address: string) => Promise<void>;
  readonly log: Pick<Log, 'warn'>;
  /** Whether a reboot discards changes to the identity directory, including changes made by an earlier process. */
  readonly isVolatile: boolean;
}

const AFTER_FAILURE = { minMs: 2_000, maxMs: 60_000 } as const;
const WHILE_CONNECTED = { minMs: 2_000, maxMs: 3_600_000 } as const;

/**
 * Chooses the root cluster address that the agent dials. The other known addresses are probed when the current address
 * fails, or when the deployment has moved away from it. Probes run in the background, so a server that announces
 * addresses inside the site's network cannot infer from the agent's timing how the probes failed.
 */
export class AddressFinder {
  /** Called when `report` has changed. */
  onChanged: () => void = () => undefined;
  readonly #deps: AddressFinderDeps;
  #isFailing = false;
  #rounds = 0;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** The addresses that the agent would still know after a restart. */
  #saved: readonly string[];

  constructor(deps: AddressFinderDeps) {
    this.#deps = deps;
    this.#saved = deps.isVolatile ? [deps.addresses.configured] : deps.addresses.known;
  }

  get inUse(): string {
    return this.#deps.addresses.inUse;
  }

  get report(): tunnel.RootAddressReport {
    const { configured, inUse } = this.#deps.addresses;
    return { configured, inUse, known: [...this.#saved], learns: true, acceptedPort: 0 };
  }

  /** Stores a signed list of addresses. Gossip is repeated, so the next call retries a failed write. */
  learn(list: AddressStatement): void {
    if (this.#deps.addresses.learn(list)) this.#restart();
    if (this.#save()) this.onChanged();
  }

  dialled(address: string, hasAnswered: boolean): void {
    if (address !== this.inUse) return;
    const wasFailing = this.#isFailing;
    this.#isFailing = !hasAnswered;
    if (this.#isFailing === wasFailing) this.#schedule();
    else this.#restart();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  get #candidates(): readonly string[] {
    const { known, preferred } = this.#deps.addresses;
    if (this.#isClosed) return [];
    return this.#isFailing ? known.filter((address) => address !== this.inUse) : preferred;
  }

  #restart(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#rounds = 0;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#candidates.length === 0) return;
    const ceilingMs = backoffMs(this.#rounds, this.#isFailing ? AFTER_FAILURE : WHILE_CONNECTED);
    this.#timer = setTimeout(() => this.#probeAll(), equalJitterMs(ceilingMs, Math.random())).unref();
  }

  #probeAll(): void {
    for (const address of this.#candidates) void this.#tryAddress(address);
    this.#timer = undefined;
    this.#rounds += 1;
    this.#schedule();
  }

  #answers(address: string): Promise<boolean> {
    return this.#deps.probe(address).then(
      () => true,
      () => false,
    );
  }

  async #tryAddress(address: string): Promise<void> {
    if (!(await this.#answers(address))) return;
    // The server may merely have restarted. Keep the current address if it answers again and the new one is not
    // preferred.
    if (!this.#deps.addresses.preferred.includes(address) && (await this.#answers(this.inUse)))
      return this.dialled(this.inUse, true);
    if (!this.#candidates.includes(address)) return;
    this.#deps.log.warn(EVENT.rootAddressChanged, { from: this.inUse, to: address });
    this.#deps.addresses.use(address);
    this.#isFailing = false;
    this.#restart();
    this.#save();
    this.onChanged();
  }

  /** Returns whether the saved addresses have changed. */
  #save(): boolean {
    const { addresses } = this.#deps;
    const before = this.#saved.join();
    if (addresses.save() && !this.#deps.isVolatile) this.#saved = addresses.known;
    return this.#saved.join() !== before;
  }
}
