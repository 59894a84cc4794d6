import type { AuditEntry, AuditLog } from '@xylem/audit';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { TransactionPlan, TransactionStep, VersionedRecord } from '@xylem/pki';
import type { KeyValue } from '@xylem/store/types';
import { StoreMirror } from '../store/mirror.ts';
import { createPacer } from '../store/pacer.ts';
import { RecordError } from '../store/registry-store.ts';
import type { RecordDecoder, RegistryStore } from '../store/registry-store.ts';
import { mergeTransactions, planDeletion } from '../store/transaction.ts';
import type { RecordSource } from './snapshot.ts';

/** Below etcd's default limits of 128 comparisons, 128 writes and 1.5 MiB, to leave room for the run's own records. */
const MAX_OPERATIONS = 124;
const MAX_BYTES = 1_000_000;

/**
 * A store and an audit log that collect writes without applying them. `xylem apply` runs the code of the other
 * administrative commands against this class, and therefore validates, revokes and audits exactly as those commands do.
 */
export class StagedStore implements RegistryStore, RecordSource {
  readonly mirror: StoreMirror;
  readonly audit: AuditLog;
  readonly #live: RegistryStore;
  readonly #source: RecordSource;
  readonly #compares = new Map<string, bigint>();
  /** The last write of each key, because a transaction may write a key only once. */
  readonly #steps = new Map<string, TransactionStep>();
  readonly #entries: AuditEntry[] = [];

  constructor(live: RegistryStore, source: RecordSource) {
    this.#live = live;
    this.#source = source;
    this.mirror = new StagedMirror(this);
    const record = (entry: AuditEntry): void => void this.#entries.push(entry);
    this.audit = { healthy: true, record, commit: async (entry) => record(entry), close: async () => undefined };
  }

  get revision(): bigint {
    return this.#live.revision;
  }

  /** The keys that are compared or written. */
  get keys(): readonly string[] {
    return [...this.#compares.keys(), ...this.#steps.keys()];
  }

  /** Returns a child stage that sees this stage's writes. The child's writes are discarded unless it is merged. */
  branch(): StagedStore {
    return new StagedStore(this.#live, this);
  }

  merge(branch: StagedStore): void {
    for (const [key, modRevision] of branch.#compares) this.#compares.set(key, modRevision);
    for (const [key, step] of branch.#steps) this.#steps.set(key, step);
    for (const entry of branch.#entries) this.#entries.push(entry);
  }

  /** Whether one transaction can hold the writes, together with those of a branch. */
  fits(branch = this.branch()): boolean {
    const steps = [...this.#steps.values(), ...branch.#steps.values()];
    if (Math.max(steps.length, this.#compares.size + branch.#compares.size) > MAX_OPERATIONS) return false;
    const values = steps.map((step) => (step.type === 'delete' || isWrittenAhead(step) ? '' : step.value));
    return Buffer.byteLength(values.join('')) <= MAX_BYTES;
  }

  /**
   * Writes the audit entries, and then the records in one transaction with `extra`. Resolves with false if a record
   * has changed since it was read.
   */
  async flush(audit: AuditLog, extra: TransactionPlan): Promise<boolean> {
    const compares = [...this.#compares].map(([key, modRevision]) => ({ key, modRevision }));
    const all = [...this.#steps.values()];
    const [ahead, steps] = [all.filter(isWrittenAhead), all.filter((step) => !isWrittenAhead(step))];
    for (const step of ahead) await this.#live.commit({ compares: [], steps: [step] });
    let isDone = false;
    try {
      await Promise.all(this.#entries.map((entry) => audit.commit(entry)));
      isDone = await this.#live.commit(mergeTransactions({ compares, steps }, extra));
    } finally {
      if (!isDone) for (const entry of this.#entries) audit.record({ ...entry, outcome: 'failed' });
    }
    if (!isDone && ahead.length > 0) await this.#live.commit(planDeletion(...ahead.map(({ key }) => key)));
    return isDone;
  }

  async readText(key: string): Promise<VersionedRecord<string>> {
    const read = await this.#source.readText(key);
    const step = this.#steps.get(key);
    return step === undefined ? read : { ...read, record: valueOf(step) };
  }

  entries(prefix: string): ReadonlyMap<string, string> {
    const entries = new Map(this.#source.entries(prefix));
    for (const [key, step] of this.#steps) {
      if (step.type === 'delete') entries.delete(key);
      else if (key.startsWith(prefix)) entries.set(key, step.value);
    }
    return entries;
  }

  /** Returns a staged value, or else the one in the registry's mirror. */
  peek(key: string): string | undefined {
    const step = this.#steps.get(key);
    if (step !== undefined) return valueOf(step);
    return this.#source instanceof StagedStore ? this.#source.peek(key) : this.#live.mirror.get(key);
  }

  async read<Record>(key: string, decode: RecordDecoder<Record>): Promise<VersionedRecord<Record>> {
    const read = await this.readText(key);
    const record = read.record === undefined ? undefined : decode(read.record);
    if (record === undefined && read.record !== undefined) throw new RecordError(key);
    return { ...read, record };
  }

  async list<Record>(prefix: string, decode: RecordDecoder<Record>): Promise<readonly VersionedRecord<Record>[]> {
    const reads: VersionedRecord<Record>[] = [];
    const pace = createPacer();
    for await (const { key, value, modRevision, lease } of this.scan(prefix, '')) {
      await pace();
      const record = this.#live.mirror.findDecoded(key, value, decode) ?? decode(value);
      if (record !== undefined) reads.push({ key, record, modRevision, lease });
    }
    return reads;
  }

  async *scan(prefix: string, after: string): AsyncIterable<KeyValue> {
    for (const key of [...this.entries(prefix).keys()].filter((each) => each > `${prefix}${after}`).sort()) {
      const { record: value, modRevision, lease } = await this.readText(key);
      if (value !== undefined) yield { key, value, createRevision: modRevision, modRevision, lease };
    }
  }

  async commit({ compares, steps }: TransactionPlan): Promise<boolean> {
    for (const { key, modRevision } of compares) if (!this.#compares.has(key)) this.#compares.set(key, modRevision);
    for (const step of steps) this.#steps.set(step.key, step);
    return true;
  }

  close(): void {
    this.mirror.close();
  }
}

class StagedMirror extends StoreMirror {
  readonly #stage: StagedStore;

  constructor(stage: StagedStore) {
    super({ list: async () => ({ kvs: [], revision: 0n }), openWatch: () => undefined, onLost: () => undefined });
    this.#stage = stage;
  }

  override get(key: string): string | undefined {
    return this.#stage.peek(key);
  }

  /** Lists the whole prefix, without revisions. */
  override range(prefix: string): readonly KeyValue[] {
    return [...this.#stage.entries(prefix)]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, value]) => ({ key, value, createRevision: 0n, modRevision: 0n, lease: 0n }));
  }

  override under(prefix: string): readonly string[] {
    return this.range(prefix).map(({ value }) => value);
  }
}

function valueOf(step: TransactionStep): string | undefined {
  return step.type === 'delete' ? undefined : step.value;
}

/**
 * Whether a write can be made before the transaction. That holds for policy texts, which have no effect until a record
 * refers to them.
 */
function isWrittenAhead({ type, key }: TransactionStep): boolean {
  return type === 'put' && !key.startsWith(AUTHORITY_PREFIX);
}
