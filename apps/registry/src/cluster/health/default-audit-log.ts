/**
 * Lets a registry go on while its default audit file is unwritable, without a restore taking the log for complete.
 *
 * The entries wait in memory. Before the first one is acted on, the gap is marked beside the log and in the store,
 * because either can be lost or unwritable. The marks are removed when the entries have been written. Marks that an
 * earlier process has left become a `log.dropped` event. So do the changes that the registry made before the file
 * existed, as release 0.8 or on another disk.
 */
import { statSync } from 'node:fs';
import { AuditError, hasGapMark, putGapMark, removeGapMark } from '@xylem/audit';
import type { AuditEntry, AuditKind, AuditLog } from '@xylem/audit';
import type { RecordStore } from '@xylem/store';
import type { RegistrySettings } from '../../config.ts';
import { UNLOGGED_PREFIX, UNLOGGED_REFRESH_MS } from '../../store/records/unlogged-record.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion } from '../../store/transaction.ts';
import type { AuditHealth } from './audit-health.ts';
import { PauseFile } from './pause-file.ts';

interface DefaultAuditLogDeps {
  readonly log: AuditLog;
  readonly file: string;
  readonly registry: string;
  /** Closed with the log. */
  readonly store: Pick<RegistryStore, 'read' | 'list' | 'commit' | 'close'>;
  readonly describeProblem: () => string | undefined;
  readonly putMark?: typeof putGapMark;
}

/**
 * What goes on even if only the store has the mark, as on a read-only disk. Anything else is refused then, because the
 * loss of the store would leave a log that looks complete and lacks a withdrawal.
 */
const NEVER_REFUSED: ReadonlySet<AuditKind> = new Set([
  'identity.renewed',
  'user.login',
  'user.signed-on',
  'user.mfa-challenged',
  'user.mfa',
  'user.device-login',
  'user.delegated',
  'share.started',
  'share.ended',
  'user.ssh',
  'openid.authorized',
]);
const SETTLE_INTERVAL_MS = 2_000;

/** Returns the log that the registry uses. A configured file is required, so its failures make requests fail. */
export function withGapMarks(
  log: AuditLog,
  { id, audit: { file, isDefault } }: RegistrySettings,
  backend: RecordStore,
  health: AuditHealth,
): AuditLog {
  if (file === undefined || isDefault !== true) return log;
  const store = openRegistryStore(backend, () => undefined);
  return new DefaultAuditLog({ log, file, registry: id, store, describeProblem: () => health.warning });
}

export class DefaultAuditLog implements AuditLog {
  readonly #deps: DefaultAuditLogDeps;
  readonly #key: string;
  readonly #pause: PauseFile;
  readonly #timer: NodeJS.Timeout;
  /** Whether an earlier process has left a mark. Undefined until both places have been read. */
  #hasOldGap: boolean | undefined;
  /** Whether this process has begun the file, and has not yet looked for earlier changes. */
  #isNew: boolean;
  #hasFileMark = false;
  #storedAtMs: number | undefined;
  /** Serializes changes to the marks. */
  #turn: Promise<unknown> = Promise.resolve();
  #isSettling = false;

  constructor(deps: DefaultAuditLogDeps) {
    this.#deps = deps;
    this.#key = UNLOGGED_PREFIX + deps.registry;
    this.#pause = new PauseFile(deps.file, deps.registry);
    this.#isNew = isEmpty(deps.file);
    this.#timer = setInterval(() => void this.settle(), SETTLE_INTERVAL_MS).unref();
    void this.settle();
  }

  get healthy(): boolean {
    return this.#deps.log.healthy;
  }

  get warning(): string | undefined {
    return this.#deps.describeProblem() ?? this.#deps.log.warning;
  }

  record(entry: AuditEntry): void {
    this.#deps.log.record(entry);
  }

  async commit(entry: AuditEntry): Promise<void> {
    const { log } = this.#deps;
    try {
      await log.commit(entry);
    } catch (error) {
      if (!(error instanceof AuditError) || log.healthy) throw error;
      await this.#inTurn(async () => {
        await this.#markGap(NEVER_REFUSED.has(entry.kind) ? undefined : error);
        log.record(entry);
      });
    }
  }

  /** Removes the marks if the log is writable. Never rejects; a failure is retried. */
  async settle(): Promise<void> {
    if (this.#isSettling) return;
    this.#isSettling = true;
    await this.#inTurn(async () => {
      await this.#logEarlierChanges();
      await this.#removeMarks();
    }).catch(() => undefined);
    this.#isSettling = false;
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    // Closing the store first ends a wait for it.
    this.#deps.store.close();
    await this.#turn;
    await this.#deps.log.close();
    await this.#pause.write();
  }

  /** @param refusal Thrown if the log cannot be marked. */
  async #markGap(refusal: AuditError | undefined): Promise<void> {
    const { file, store, putMark = putGapMark } = this.#deps;
    await this.#findOldGap();
    this.#hasFileMark ||= await putMark(file);
    if (!this.#hasFileMark && refusal !== undefined) throw refusal;
    const nowMs = Date.now();
    if (nowMs - (this.#storedAtMs ?? 0) < UNLOGGED_REFRESH_MS) return;
    await store.commit({ compares: [], steps: [{ type: 'put', key: this.#key, value: String(nowMs), lease: 0n }] });
    this.#storedAtMs = nowMs;
  }

  async #logEarlierChanges(): Promise<void> {
    const { log, file, store } = this.#deps;
    if (!this.#isNew || !log.healthy) return;
    const untilMs = await this.#pause.findEarlierWrite(store);
    if (untilMs > 0)
      await log.commit({
        kind: 'log.dropped',
        actor: 'registry',
        subject: file,
        outcome: 'failed',
        details: { untilMs },
      });
    this.#isNew = false;
  }

  async #removeMarks(): Promise<void> {
    const { log, file, store } = this.#deps;
    const hasOldGap = await this.#findOldGap();
    if (!log.healthy || !(hasOldGap || this.#hasFileMark || this.#storedAtMs !== undefined)) return;
    // The log writes in order, so this also waits for the entries in memory, or for the number that were dropped.
    const [kind, outcome] = hasOldGap ? (['log.dropped', 'failed'] as const) : (['log.recovered', 'done'] as const);
    await log.commit({ kind, actor: 'registry', subject: file, outcome });
    // If a removal fails, the next gap must be marked anew, and the next attempt must not be skipped.
    [this.#hasOldGap, this.#hasFileMark, this.#storedAtMs] = [false, false, 0];
    await removeGapMark(file);
    await store.commit(planDeletion(this.#key));
    this.#storedAtMs = undefined;
  }

  async #findOldGap(): Promise<boolean> {
    if (this.#hasOldGap !== undefined) return this.#hasOldGap;
    const { file, store } = this.#deps;
    const wasBypassed = await this.#pause.hasUnloggedWrite(store);
    if (!wasBypassed || (await putGapMark(file))) await this.#pause.remove();
    this.#hasOldGap =
      wasBypassed || (await hasGapMark(file)) || (await store.read(this.#key, String)).record !== undefined;
    return this.#hasOldGap;
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const result = this.#turn.then(work);
    this.#turn = result.catch(() => undefined);
    return result;
  }
}

function isEmpty(file: string): boolean {
  try {
    return statSync(file).size === 0;
  } catch {
    return true;
  }
}
