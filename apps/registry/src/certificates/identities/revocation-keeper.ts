/** An external CA may issue certificates of any lifetime, so their revocations must never expire. */
import { REVOCATIONS_PREFIX, compareUnchanged, decodeRevocation, encodeRecord, revocationKey } from '@xylem/pki';
import type { RevocationRecord, TransactionStep } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';

export interface RevocationKeeperDeps {
  readonly store: RegistryStore;
  readonly onError: (error: unknown) => void;
}

const RETRY_MS = 1_000;

export function putPermanentRevocation(record: RevocationRecord): TransactionStep {
  const value = encodeRecord({ ...record, untilMs: Number.MAX_SAFE_INTEGER });
  return { type: 'put', key: revocationKey(record.identity), value, lease: 0n };
}

/** Makes each new revocation permanent. Safe to run on every replica, because all writes are conditional. */
export class RevocationKeeper {
  readonly #deps: RevocationKeeperDeps;
  #checked: readonly string[] | undefined;
  #isRunning = false;
  #isClosed = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(deps: RevocationKeeperDeps) {
    this.#deps = deps;
    deps.store.mirror.onChange(() => void this.#check());
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
  }

  async #check(): Promise<void> {
    const texts = this.#deps.store.mirror.under(REVOCATIONS_PREFIX);
    if (this.#isRunning || this.#isClosed || texts === this.#checked) return;
    this.#isRunning = true;
    clearTimeout(this.#retry);
    try {
      for (const record of texts.map(decodeRevocation)) if (record !== undefined) await this.#extend(record);
      this.#checked = texts;
    } catch (error) {
      if (!this.#isClosed) this.#deps.onError(error);
    }
    this.#isRunning = false;
    // Check again, because the revocations may have changed during this run.
    if (this.#checked === texts) return this.#check();
    if (!this.#isClosed) this.#retry = setTimeout(() => void this.#check(), RETRY_MS);
  }

  async #extend(mirrored: RevocationRecord): Promise<void> {
    if (lastsLongEnough(mirrored)) return;
    const { store } = this.#deps;
    const read = await store.read(revocationKey(mirrored.identity), decodeRevocation);
    const record = read.record ?? mirrored;
    if (lastsLongEnough(record)) return;
    await store.commit({ compares: [compareUnchanged(read)], steps: [putPermanentRevocation(record)] });
  }
}

/** The revocation of a single login knows when that login ends. */
function lastsLongEnough({ identity, untilMs }: RevocationRecord): boolean {
  return identity.startsWith('login/') || untilMs === Number.MAX_SAFE_INTEGER;
}
