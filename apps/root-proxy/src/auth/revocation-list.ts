import { RegistryService } from '@xylem/wire/registry';
import { now } from '@xylem/proxy/clock';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { FETCH_TIMEOUT_MS } from './statement-cache.ts';

/**
 * Caches the registry's signed revocation list. The list needs no periodic renewal, because the leaf policies that
 * predate it expire before it does, and later leaf policies include its revocations.
 */
export class RevocationListSource {
  readonly #link: Pick<RegistryChannel, 'unary'>;
  readonly #onFetched: (statement: string | undefined) => void;
  #held: { readonly statement: string; readonly until: number } | undefined;
  #state: 'idle' | 'fetching' | 'overtaken' = 'idle';

  /**
   * @param onFetched Called with the signed list, or with undefined if the registry is unreachable.
   */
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

  /** Fetches the list. Calls made while a request is in flight are coalesced into one follow-up request. */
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
