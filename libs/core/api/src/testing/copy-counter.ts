import type { FakeEnrolmentServer } from './fake-enrolment-server.ts';

/** Models the registry's record of an identity's keys (docs/reference/protocol.md, "Enrolment"). */
class Record {
  #newest: string;
  #previous = '';

  constructor(key: string) {
    this.#newest = key;
  }

  /** Whether a registry would treat this renewal as coming from a copied key. */
  isCopied(shown: string, requested: string): boolean {
    const isRepeat = shown === this.#previous && requested === this.#newest;
    if (shown !== this.#newest && !isRepeat) return true;
    if (!isRepeat) [this.#previous, this.#newest] = [this.#newest, requested];
    return false;
  }
}

/** Counts the renewals since the latest join that a registry would treat as coming from a copied key. */
export function countCopies(registry: FakeEnrolmentServer): () => number {
  const record = new Record(registry.seen.at(-1)?.requestedKey ?? '');
  let copied = 0;
  let last = registry.seen.length;
  registry.reply = (granted) => {
    for (const { shownKey, requestedKey } of registry.seen.slice(last)) {
      if (record.isCopied(shownKey, requestedKey)) copied += 1;
    }
    last = registry.seen.length;
    return { status: 200, json: granted };
  };
  return () => copied;
}
