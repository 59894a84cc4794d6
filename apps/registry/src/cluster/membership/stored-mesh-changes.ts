/** Keeps the history of the mesh in the store, so that it outlives the registries. No request or session waits for it. */
import { isDeepStrictEqual } from 'node:util';
import { parseJson } from '@xylem/base';
import type { RegistryRunner } from '@xylem/discovery';
import * as z from 'zod';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite } from '../../store/transaction.ts';
import type { MeshEntry, MeshHistory } from './mesh-history.ts';

/** The key is not mirrored, so that a write is not a change that a rollback could lose. */
const MESH_CHANGES_KEY = '/xylem/mesh-changes';

const CHECK_MS = 2_000;
/** The least time between two writes of a replica, however much changes. */
const WRITE_PAUSE_MS = 15_000;

const count = z.int().min(0);
const storedEntries = z.array(
  z.object({
    kind: z.string(),
    timeMs: count.transform(BigInt),
    revision: count,
    proxies: z.array(z.string()),
    proxyCount: z.uint32(),
    machines: z.array(z.string()),
    machineCount: z.uint32(),
    replaced: z.string(),
  }),
);

/** An unreadable record counts as empty, so that the next change replaces it. */
function decodeEntries(text: string): MeshEntry[] {
  return storedEntries.safeParse(parseJson(text)).data ?? [];
}

type Store = Pick<RegistryStore, 'read' | 'commit'>;
type Replica = Pick<RegistryRunner, 'rollbackError'>;

export class StoredMeshChanges {
  readonly #history: MeshHistory;
  readonly #store: Store;
  readonly #replica: Replica;
  #stored: readonly MeshEntry[] = [];
  /** A copy of the entries that this replica had seen itself when it last wrote. */
  #written: readonly MeshEntry[] = [];
  /** The history's revision at the last read. */
  #readRevision = 0;
  /** After a start or a pause, the record is loaded a second time, when the other replicas have written what they saw. */
  #hasMissedChanges = true;
  #running: Promise<unknown> = Promise.resolve();

  constructor(history: MeshHistory, store: Store, replica: Replica) {
    this.#history = history;
    this.#store = store;
    this.#replica = replica;
  }

  /** Returns the latest changes, newest first. */
  list(): MeshEntry[] {
    return this.#history.list(Date.now(), this.#stored);
  }

  /** Loads the record, and keeps it current. Returns a function that stops this. */
  start(): () => void {
    let [isStopped, waitedMs, loadAtMs] = [false, 0, 0];
    let timer: NodeJS.Timeout | undefined;
    const check = async (): Promise<void> => {
      const hasNews = this.#hasNews();
      const isDue = hasNews || waitedMs >= loadAtMs || this.#history.revision !== this.#readRevision;
      const isDone = !isDue || (await this.#exchange());
      if (isDone && this.#hasMissedChanges) [loadAtMs, this.#hasMissedChanges] = [waitedMs + 2 * WRITE_PAUSE_MS, false];
      else if (isDone && waitedMs >= loadAtMs) loadAtMs = Infinity;
      const pauseMs = hasNews ? WRITE_PAUSE_MS : CHECK_MS;
      waitedMs += pauseMs;
      if (!isStopped) timer = setTimeout(() => void check(), pauseMs).unref();
    };
    void check();
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }

  /** Writes the changes that are not stored yet, without a pause. Never rejects. */
  async save(): Promise<void> {
    await this.#running;
    if (this.#hasNews()) await this.#exchange();
  }

  #hasNews(): boolean {
    return !isDeepStrictEqual(this.#history.list(Date.now()), this.#written);
  }

  /** Reads the record, and writes it if there is news. Resolves with false if that has to be repeated. */
  #exchange(): Promise<boolean> {
    const exchange = async (): Promise<boolean> => {
      const read = await this.#store.read(MESH_CHANGES_KEY, decodeEntries);
      this.#stored = read.record ?? [];
      this.#readRevision = this.#history.revision;
      if (this.#history.forgetLateChanges(this.#stored)) this.#hasMissedChanges = true;
      // A record in a store that was emptied would make `xylem restore` take it for a deployment.
      if (!this.#hasNews() || this.#replica.rollbackError !== '') return true;
      const own = structuredClone(this.#history.list(Date.now()));
      const entries = this.list().map((entry) => ({ ...entry, timeMs: Number(entry.timeMs) }));
      const isWritten = await this.#store.commit(planWrite(read, entries));
      if (isWritten) this.#written = own;
      return isWritten;
    };
    // The store's monitor reports a store that fails.
    return (this.#running = exchange().catch(() => false));
  }
}
