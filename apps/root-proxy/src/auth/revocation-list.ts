import { RegistryService } from '@xylem/wire/registry';
import { now } from '@xylem/proxy/clock';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { FETCH_TIMEOUT_MS } from './statement-cache.ts';

/** Holds the registry's signed revocation list. It is never renewed, because the policies that lack it expire with it. */
export class RevocationListSource {
  readonly #link: Pick<RegistryChannel, 'unary'>;
  readonly #onFetched: (statement: string | undefined) => void;
  #held: { readonly statement: string; readonly until: number } | undefined;
  #state: 'idle' | 'fetching' | 'overtaken' = 'idle';

  /** @param onFetched Gets undefined if the registry is unreachable, or too old to sign lists. */
  constructor(link: Pick<RegistryChannel, 'unary'>, onFetched: (statement: string | undefined) => void) {
    this.#link = link;
    this.#onFetched = onFetched;
  }

  get statement(): string | undefined {
    return this.#held !== undefined && now() < this.#held.until ? this.#held.statement : undefined;
  }

  get isFetching(): boolean {
    return this.#state !== 'idle';
  }

  /** Fetches the list. All calls during a request share one further request. */
  refresh(): void {
    if (this.isFetching) this.#state = 'overtaken';
    else this.#fetch();
  }

  #fetch(): void {
    const requestedAt = now();
    this.#state = 'fetching';
    this.#link.unary(RegistryService.getRevocationList, {}, FETCH_TIMEOUT_MS).then(
      ({ statement, validMs }) => {
        this.#held = { statement, until: requestedAt + validMs };
        return this.#finish(statement);
      },
      () => this.#finish(undefined),
    );
  }

  #finish(statement: string | undefined): void {
    if (this.#state === 'overtaken') this.#fetch();
    else this.#state = 'idle';
    this.#onFetched(statement);
  }
}
