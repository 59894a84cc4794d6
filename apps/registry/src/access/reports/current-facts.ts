import { isDeepStrictEqual } from 'node:util';
import { INVENTORY_PREFIX } from '@xylem/pki';
import type { Rule } from '@xylem/policy';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { listNetworkRules, readFacts } from './facts.ts';
import type { Fact } from './facts.ts';

/** The facts that a replica read from its store mirror at one revision. */
export interface Observation {
  readonly revision: bigint;
  readonly atMs: number;
  readonly facts: readonly Fact[];
  /** True if `facts` is a full snapshot, and false if it lists only the changes since the previous observation. */
  readonly isWhole: boolean;
}

/** A change of this many records is read at once. A larger one is read in slices of `SLICE_MS`. */
const MIN_SLICE = 128;
const SLICE_MS = 10;

/** Derives the current facts from the store mirror, so that writes by registries of any release are noticed. */
export class CurrentFacts {
  readonly #mirror: StoreMirror;
  readonly #onObservation: (observation: Observation) => void;
  readonly #values = new Map<string, string>();
  /** The store keys whose facts have not been read yet. */
  #changed = new Set<string>();
  /** The facts that were read since the last observation. They take effect together, once no key is left to read. */
  readonly #found = new Map<string, string | undefined>();
  #isReloading = false;
  #nextSlice: NodeJS.Immediate | undefined;
  #revision = 0n;
  #networks: readonly Rule[] = [];
  readonly #unsubscribe: () => void;

  constructor(mirror: StoreMirror, onObservation: (observation: Observation) => void) {
    this.#mirror = mirror;
    this.#onObservation = onObservation;
    this.#unsubscribe = mirror.onKeysChanged((keys) => this.#update(keys));
  }

  /** Undefined until the records are loaded. */
  get values(): ReadonlyMap<string, string> | undefined {
    return this.#revision === 0n ? undefined : this.#values;
  }

  /** Whether a large change or a reload is still being read, so that `values` is out of date. */
  get isReading(): boolean {
    return this.#nextSlice !== undefined;
  }

  close(): void {
    this.#unsubscribe();
    clearImmediate(this.#nextSlice);
  }

  observeAll(): Observation {
    return { revision: this.#revision, atMs: Date.now(), facts: [...this.#values], isWhole: true };
  }

  #update(keys: readonly string[] | undefined): void {
    if (keys === undefined) {
      // An inventory entry yields the same fact as the agent's identity record.
      this.#changed = new Set([...this.#mirror.keys()].filter((key) => !key.startsWith(INVENTORY_PREFIX)));
      this.#found.clear();
      this.#isReloading = true;
    }
    for (const key of keys ?? []) this.#changed.add(key);
    if (!this.isReading) this.#readSlice();
  }

  #readSlice(): void {
    this.#nextSlice = undefined;
    // As in `ActivePolicy`, ignore the changes of a multi-transaction `xylem apply` until it has finished.
    if (this.#revision !== 0n && this.#mirror.get(APPLY_PROGRESS_KEY) !== undefined) return;
    const networks = listNetworkRules(this.#mirror);
    if (!isDeepStrictEqual(networks, this.#networks))
      for (const { key } of this.#mirror.range(INVENTORY_PREFIX)) this.#changed.add(key);
    this.#networks = networks;
    let left = MIN_SLICE;
    const endMs = performance.now() + SLICE_MS;
    for (const key of this.#changed) {
      if (left-- <= 0 && performance.now() >= endMs) break;
      this.#changed.delete(key);
      for (const [name, value] of readFacts(this.#mirror, key)) {
        const known = this.#values.get(name);
        // Keep the known string, which the history shares.
        this.#found.set(name, known === value ? known : value);
      }
    }
    if (this.#changed.size > 0) this.#nextSlice = setImmediate(() => this.#readSlice());
    else this.#observe();
  }

  #observe(): void {
    const isWhole = this.#isReloading;
    this.#isReloading = false;
    this.#revision = this.#mirror.revision;
    if (isWhole) this.#values.clear();
    const facts = [...this.#found].filter(([key, value]) => this.#values.get(key) !== value);
    this.#found.clear();
    applyFacts(this.#values, facts);
    if (isWhole || facts.length > 0)
      this.#onObservation({ revision: this.#revision, atMs: Date.now(), facts, isWhole });
  }
}

export function applyFacts(values: Map<string, string>, facts: readonly Fact[]): void {
  for (const [key, value] of facts) {
    if (value === undefined) values.delete(key);
    else values.set(key, value);
  }
}
