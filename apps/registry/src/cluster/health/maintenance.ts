import { errorMessage } from '@xylem/base';
import { TRUST_KEY } from '@xylem/pki';
import { descriptorProblems, EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { describeVulnerableRuntime } from '@xylem/service/runtime';
import type { access } from '@xylem/wire/access';
import type { BucketStorage } from '@xylem/service/storage';
import type { RecordStore } from '@xylem/store';
import type { AuditLog } from '@xylem/audit';
import { REGISTRIES_PREFIX, listRegistryIds } from '../../store/records/roster-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { Backup } from '../../backup/archive.ts';
import { HOLD_KEY, checkOriginal } from '../../backup/original.ts';
import type { RunningOriginal } from '../../backup/original.ts';
import { auditRestore } from '../../backup/restore-notice.ts';
import { BackupSchedule } from '../../backup/schedule.ts';
import { takeBackup } from '../../backup/take.ts';
import { getRegistryDataDir } from '../../config.ts';
import type { RegistrySettings } from '../../config.ts';
import type { AuditHealth } from './audit-health.ts';
import { sweepExpiredRecords } from './expired-records.ts';
import { StoreMonitor } from '../../store/store-monitor.ts';

export interface RegistryMaintenanceDeps {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly auditHealth: AuditHealth;
  readonly storage: Pick<BucketStorage, 'problems'> | undefined;
  readonly store: RecordStore;
}

interface Problem {
  readonly component: string;
  /** One line with the cause and the remedy. */
  readonly detail: string;
}

const DRILL_WARNING = "this is a restore drill with a CA of its own, so the original's machines cannot connect to it";

/** Runs the registry's background maintenance: write checks, compaction and scheduled backups. */
export class RegistryMaintenance {
  readonly #deps: RegistryMaintenanceDeps;
  readonly #monitor: StoreMonitor;
  readonly #closing = new AbortController();
  #schedule: BackupSchedule | undefined;
  #findOriginal: () => RunningOriginal | undefined = () => undefined;

  constructor(deps: RegistryMaintenanceDeps) {
    const { settings, telemetry, store } = deps;
    this.#deps = deps;
    const compacts = settings.store.kind === 'embedded' || settings.store.compact !== false;
    this.#monitor = new StoreMonitor(store.maintain(), telemetry, compacts);
  }

  /** Looks for the original of a restored deployment. See `checkOriginal`. */
  async checkOriginal(records: RegistryStore, ca: string): Promise<void> {
    const { settings, telemetry, store } = this.#deps;
    const hold = { signal: this.#closing.signal, advanceRevision: () => store.advanceRevision?.() };
    const original = await checkOriginal(records, settings, ca, hold);
    if (original === undefined) return;
    telemetry.log.warn(EVENT.originalRunning, { detail: original.warning });
    this.#findOriginal = () => (original.isOnHold && records.mirror.get(HOLD_KEY) === undefined ? undefined : original);
  }

  /** The addresses of a running original, which this copy must not announce. */
  get withheldAddresses(): readonly string[] {
    return this.#findOriginal()?.withheld ?? [];
  }

  /** Whether the audit log is copied to a bucket, without failures. */
  get isAuditUploaded(): boolean {
    return this.#deps.storage?.problems().length === 0;
  }

  async start(records: RegistryStore): Promise<void> {
    const { telemetry, settings, store: backend } = this.#deps;
    await this.#monitor.start();
    const { absenceMs } = settings.authority;
    void sweepExpiredRecords({ backend, store: records, absenceMs }, telemetry, this.#closing.signal);
  }

  /** Logs a restore and starts the backups. Call this once a rollback would have been detected. */
  async afterLoad(records: RegistryStore, isRolledBack: () => boolean): Promise<void> {
    const { audit, telemetry } = this.#deps;
    // The notice in a rolled-back store has been logged before. If logging fails, the next start retries.
    if (!isRolledBack())
      await auditRestore(records, audit).catch((error: unknown) => {
        telemetry.log.warn(EVENT.auditFailed, { detail: `cannot record the restore: ${errorMessage(error)}` });
      });
    this.#startBackups(records, isRolledBack);
  }

  #startBackups({ mirror }: RegistryStore, isRolledBack: () => boolean): void {
    const { settings, audit, telemetry } = this.#deps;
    if (settings.drill === true || settings.backup?.enabled === false) return;
    const schedule = new BackupSchedule({
      settings: settings.backup,
      dataDir: getRegistryDataDir(settings),
      registry: settings.id,
      take: this.take,
      // The mirror has no CA until it is loaded, which is also when a rollback is detected.
      findCaRevision: () => (isRolledBack() ? undefined : mirror.entry(TRUST_KEY)?.modRevision),
      listOtherRegistries: () =>
        listRegistryIds(mirror.range(REGISTRIES_PREFIX))
          .filter((id) => id !== settings.id)
          .sort(),
      audit,
      telemetry,
    });
    const isRelevant = (key: string): boolean => key === TRUST_KEY || key.startsWith(REGISTRIES_PREFIX);
    mirror.onKeysChanged((keys) => (keys?.some(isRelevant) ?? true) && schedule.check());
    schedule.check();
    this.#schedule = schedule;
  }

  /** Returns the problems that make logins, joins and revocations fail even though the store is readable. */
  writeProblems(): Problem[] {
    const store = this.#monitor.problem;
    const audit = this.#deps.auditHealth.problem;
    return [
      ...(store === undefined ? [] : [{ component: 'store', detail: `${store.detail}; ${store.remedy}` }]),
      ...(audit === undefined ? [] : [{ component: 'audit', detail: audit }]),
    ];
  }

  /** Returns all problems, for `xylem doctor`. */
  problems(): Problem[] {
    const backup = this.#schedule?.failure;
    const storage = this.#deps.storage?.problems() ?? [];
    return [
      ...this.writeProblems(),
      ...storage,
      ...descriptorProblems(),
      ...(backup === undefined ? [] : [{ component: 'backup', detail: backup }]),
    ];
  }

  /** Returns the warnings that have a field of their own. */
  namedWarnings(): Omit<access.Warnings, 'entries'> {
    const { audit, settings } = this.#deps;
    const lacksAuditFile = settings.audit.file === undefined || undefined;
    return { audit: audit.warning, runtime: describeVulnerableRuntime(), lacksAuditFile };
  }

  warnings(): Problem[] {
    const members = this.#monitor.failedMembers.map((address) => ({
      component: 'membership',
      subject: address,
      detail: `the etcd member at ${address} does not serve requests; start it or check its log, and replace it only if its data is lost`,
    }));
    const copy = this.#deps.settings.drill === true ? DRILL_WARNING : this.#findOriginal()?.warning;
    const { shortLog } = this.#deps.auditHealth;
    // With a subject of its own, this is notified even if the disk has been low on space for long.
    const subject = `${this.#deps.settings.id} (log since the oldest backup)`;
    const log = shortLog === undefined ? [] : [{ component: 'audit space', subject, detail: shortLog }];
    const others = Object.entries({ copy, compaction: this.#monitor.compactionWarning });
    return [
      ...members,
      ...log,
      ...others.flatMap(([component, detail]) => (detail === undefined ? [] : { component, detail })),
    ];
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#monitor.close();
    await this.#schedule?.close();
  }

  readonly take = (): Promise<Backup> => takeBackup(this.#deps.settings, this.#deps.store);
}
