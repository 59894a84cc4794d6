import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { VersionedRecord } from '@xylem/pki';
import { createPacer } from '../store/pacer.ts';
import type { RecordDecoder, RegistryStore } from '../store/registry-store.ts';

/** Provides stored records as undecoded text. */
export interface RecordSource {
  readText(key: string): Promise<VersionedRecord<string>>;
  /** Returns keys and values in no particular order. They may be out of date. */
  entries(prefix: string): ReadonlyMap<string, string>;
}

/**
 * The registry's records at one revision, so that planning thousands of changes takes one read. A write that is based
 * on an outdated record fails its comparison. After `invalidate`, a key is read from the store again.
 */
export class StoreSnapshot implements RecordSource {
  readonly #store: RegistryStore;
  readonly #records = new Map<string, VersionedRecord<string>>();
  readonly #invalid = new Set<string>();

  private constructor(store: RegistryStore) {
    this.#store = store;
  }

  static async load(store: RegistryStore): Promise<StoreSnapshot> {
    const snapshot = new StoreSnapshot(store);
    const pace = createPacer();
    for await (const { key, value, modRevision, lease } of store.scan(AUTHORITY_PREFIX, '')) {
      // Keep the mirror's copy of an unchanged text.
      const mirrored = store.mirror.get(key);
      snapshot.#records.set(key, { key, record: mirrored === value ? mirrored : value, modRevision, lease });
      await pace();
    }
    return snapshot;
  }

  /** Returns a record as it was loaded. */
  peek(key: string): VersionedRecord<string> {
    return this.#records.get(key) ?? { key, record: undefined, modRevision: 0n, lease: 0n };
  }

  get(key: string): string | undefined {
    return this.#records.get(key)?.record;
  }

  /** Decodes a record as it was loaded. The result may be the mirror's, so it must not be modified. */
  decode<Record>(key: string, decoder: RecordDecoder<Record>): Record | undefined {
    const [text, { mirror }] = [this.get(key), this.#store];
    if (text === undefined) return undefined;
    return text === mirror.get(key) ? mirror.decode(key, decoder) : decoder(text);
  }

  async readText(key: string): Promise<VersionedRecord<string>> {
    return this.#invalid.has(key) ? this.#store.read(key, String) : this.peek(key);
  }

  entries(prefix: string): ReadonlyMap<string, string> {
    const entries = new Map<string, string>();
    for (const { key, record = '' } of this.#records.values()) if (key.startsWith(prefix)) entries.set(key, record);
    return entries;
  }

  invalidate(keys: Iterable<string>): void {
    for (const key of keys) this.#invalid.add(key);
  }
}
