import type { AuditLog } from '@xylem/audit';
import type { TransactionPlan, VersionedRecord } from '@xylem/pki';
import type * as z from 'zod';
import type { RecordDecoder, RegistryStore } from './registry-store.ts';
import { commitAudited, planDeletion, planWrite, retryOnConflict } from './transaction.ts';
import type { ChangeEntry } from './transaction.ts';

/** The result of reading a record that exists. */
export type StoredRecord<Record> = VersionedRecord<Record> & { readonly record: Record };

export interface RecordChange<Record, Result> {
  readonly result: Result;
  /** The new record, null to delete it, or undefined to write nothing. */
  readonly record?: Record | null;
  /** Written to the audit log before the change is committed. */
  readonly entry?: ChangeEntry | undefined;
}

export function jsonDecoder<Record>(schema: z.ZodType<Record>): RecordDecoder<Record> {
  return (text) => {
    try {
      return schema.safeParse(JSON.parse(text)).data;
    } catch {
      // Invalid JSON throws, and so may a schema's transform.
      return undefined;
    }
  };
}

/**
 * The records of one kind, each stored under a common prefix and its ID. Methods reject with a StoreDownError, or with
 * a RecordError if the record that they read is invalid. Lists skip invalid records.
 */
export class Collection<Record> {
  readonly #store: RegistryStore;
  readonly #prefix: string;
  readonly #decode: RecordDecoder<Record>;
  #decoded: { readonly texts: readonly string[]; readonly records: readonly Record[] } | undefined;

  constructor(store: RegistryStore, prefix: string, decode: RecordDecoder<Record>) {
    this.#store = store;
    this.#prefix = prefix;
    this.#decode = decode;
  }

  /** The records in the mirror, in key order. The mirror may lag, but also works while the store is down. */
  get mirrored(): readonly Record[] {
    const texts = this.#store.mirror.under(this.#prefix);
    if (this.#decoded?.texts !== texts)
      this.#decoded = { texts, records: texts.flatMap((text) => this.#decode(text) ?? []) };
    return this.#decoded.records;
  }

  /** Returns one record from the mirror. */
  peek(id: string): Record | undefined {
    const text = this.#store.mirror.get(this.key(id));
    return text === undefined ? undefined : this.#decode(text);
  }

  key(id: string): string {
    return `${this.#prefix}${id}`;
  }

  read(id: string): Promise<VersionedRecord<Record>> {
    return this.#store.read(this.key(id), this.#decode);
  }

  /** Like `read`, but resolves with undefined if the record does not exist. */
  async find(id: string): Promise<StoredRecord<Record> | undefined> {
    const read = await this.read(id);
    return read.record === undefined ? undefined : { ...read, record: read.record };
  }

  /** Returns the records in key order. `under` is an optional ID prefix, and must end in `/`. */
  async list(under = ''): Promise<Record[]> {
    return (await this.#store.list(this.key(under), this.#decode)).flatMap(({ record }) => record ?? []);
  }

  /** Plans to store a record whose ID is unused. The record expires after `ttlMs`, if that is given. */
  planCreation(id: string, record: Record, ttlMs?: number): TransactionPlan {
    return planWrite({ key: this.key(id), record: undefined, modRevision: 0n, lease: 0n }, record, ttlMs);
  }

  /** Stores a record unconditionally. */
  async put(id: string, record: Record, ttlMs?: number): Promise<void> {
    await this.#store.commit({ ...this.planCreation(id, record, ttlMs), compares: [] });
  }

  async delete(id: string): Promise<void> {
    await this.#store.commit(planDeletion(this.key(id)));
  }

  /** Replaces a record, or deletes it if `record` is undefined. Resolves with false if it changed since it was read. */
  replace(read: VersionedRecord<Record>, record: Record | undefined): Promise<boolean> {
    return this.#store.commit(planWrite(read, record));
  }

  /** Applies `change` to the current record, and retries after a write conflict. Rejects as `retryOnConflict` does. */
  async update<Result>(
    id: string,
    change: (record: Record | undefined) => RecordChange<Record, Result> | Promise<RecordChange<Record, Result>>,
    audit: AuditLog,
  ): Promise<Result> {
    const applied = await retryOnConflict(async () => {
      const read = await this.read(id);
      const changed = await change(read.record);
      if (changed.record === undefined) return changed;
      const plan = planWrite(read, changed.record ?? undefined);
      return (await commitAudited({ store: this.#store, audit }, plan, changed.entry)) ? changed : undefined;
    });
    return applied.result;
  }
}
