import { readFile, rm, stat, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { readSecret } from '@xylem/pki';
import type { AuditLog } from '@xylem/audit';
import { makeDirectoryAsync } from '@xylem/platform';
import * as z from 'zod';
import type { BackupSettings } from '../config/backup-settings.ts';
import { encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';
import { assertProtected, encrypts, listDestinations } from './destinations.ts';
import type { Destination } from './destinations.ts';
import { encryptBackup } from './encryption.ts';
import type { Protection } from './encryption.ts';
import { backupFileName, deleteDrafts, listBackupFiles, writeBackupFile } from './file.ts';
import type { BackupFile } from './file.ts';
import { findDueTime, listSurplus } from './retention.ts';

export interface BackupScheduleDeps {
  readonly settings: BackupSettings | undefined;
  readonly dataDir: string;
  readonly registry: string;
  readonly take: () => Promise<Backup>;
  /** The revision of the CA's record, or undefined while the store may be outdated and must not be backed up. */
  readonly findCaRevision: () => bigint | undefined;
  /** The other registries that share the store. */
  readonly listOtherRegistries: () => readonly string[];
  readonly audit: AuditLog;
  readonly telemetry: Telemetry;
}

/** Interval between checks of the newest backup's age, and between retries after a failure. */
const POLL_MS = 60_000;
/** A disk that does not answer, such as a lost network share, causes no error. */
const STUCK_MS = 30 * 60_000;
const MIB = 1024 * 1024;
/** A backup leaves this much free on the data directory's disk, or a tenth of a small one, plus the records' size. */
const RESERVE_BYTES = 32 * MIB;

const stateSchema = z.array(z.tuple([z.string(), z.string()]));

/**
 * Writes a backup to each destination whose newest backup is too old, holds an earlier CA, or names other registries.
 * A restart causes no missed or duplicate backup.
 */
export class BackupSchedule {
  readonly #deps: BackupScheduleDeps;
  /** By directory: the CA revision, encryption and registries of its newest backup. An encrypted file does not tell. */
  readonly #saved = new Map<string, string>();
  readonly #stateFile: string;
  #timer: NodeJS.Timeout | undefined;
  #running: Promise<void>;
  #failures: readonly string[] = [];
  #newestAtMs = 0;
  #closed = false;

  constructor(deps: BackupScheduleDeps) {
    this.#deps = deps;
    this.#stateFile = join(deps.dataDir, 'backup-state');
    this.#running = this.#loadState();
    const { metrics } = deps.telemetry;
    metrics.observe(METRIC.backupHealthy, () => (this.failure === undefined ? 1 : 0));
    metrics.observe(METRIC.backupLastSuccess, () => this.#newestAtMs / 1_000);
  }

  /** Why the last attempt failed; undefined when it succeeded. */
  get failure(): string | undefined {
    return this.#failures.join('; ') || undefined;
  }

  /** Takes the backups that are due, and schedules the next check. */
  check(): void {
    this.#running = this.#running.then(() => this.#tick());
  }

  /** Waits for a backup in progress. */
  async close(): Promise<void> {
    this.#closed = true;
    clearTimeout(this.#timer);
    await this.#running;
  }

  async #tick(): Promise<void> {
    const { dataDir, settings, findCaRevision } = this.#deps;
    clearTimeout(this.#timer);
    const stuck = `a backup has not finished in 30 minutes; check the disk that holds ${settings?.dir ?? dataDir}`;
    const watchdog = setTimeout(() => this.#report([stuck]), STUCK_MS).unref();
    const failures: string[] = [];
    let waitMs = Math.min(POLL_MS, settings?.intervalMs ?? POLL_MS);
    for (const destination of await listDestinations(dataDir, settings)) {
      const caRevision = findCaRevision();
      if (caRevision === undefined || this.#closed) break;
      try {
        const dueAtMs = await this.#serve(destination, caRevision);
        waitMs = Math.min(waitMs, dueAtMs - Date.now());
      } catch (error) {
        failures.push(errorMessage(error));
      }
    }
    clearTimeout(watchdog);
    this.#report(failures);
    if (!this.#closed) this.#timer = setTimeout(() => this.check(), Math.max(0, waitMs)).unref();
  }

  #report(failures: readonly string[]): void {
    for (const detail of failures)
      if (!this.#failures.includes(detail) && !this.#closed)
        this.#deps.telemetry.log.error(EVENT.backupFailed, { detail });
    this.#failures = failures;
  }

  /** Writes a backup if one is due, and returns when the next one is. */
  async #serve(destination: Destination, caRevision: bigint): Promise<number> {
    const { dir, recipients, passphraseFile } = destination;
    assertProtected(destination);
    await makeDirectoryAsync(dir, 0o700);
    const protection = String(recipients ?? passphraseFile ?? 'unencrypted');
    const state = [caRevision, protection, ...this.#deps.listOtherRegistries()].join(' ');
    const dueAtMs = await this.#findDueTime(destination);
    if (Date.now() < dueAtMs && this.#saved.get(dir) === state) return dueAtMs;
    await deleteDrafts(dir, this.#deps.registry);
    await this.#write(destination);
    this.#saved.set(dir, state);
    // Without this file, the next start only takes one more backup.
    await writeFile(this.#stateFile, JSON.stringify([...this.#saved]), { mode: 0o600 }).catch(() => undefined);
    for (const { path } of listSurplus(await this.#listPast(dir), destination)) await rm(path, { force: true });
    return this.#findDueTime(destination);
  }

  async #findDueTime(destination: Destination): Promise<number> {
    const times = (await this.#listPast(destination.dir)).map(({ atMs }) => atMs);
    // The metric follows the configured destination, so that the local backups do not hide its failure.
    if (destination.isConfigured) this.#newestAtMs = times.at(-1) ?? 0;
    return findDueTime(times, destination);
  }

  /** Either the clock or a backup from the future is wrong. Such a backup is neither counted nor deleted. */
  async #listPast(dir: string): Promise<readonly BackupFile[]> {
    return (await listBackupFiles(dir, this.#deps.registry)).filter(({ atMs }) => atMs <= Date.now());
  }

  async #write(destination: Destination): Promise<void> {
    const { registry, take, audit, telemetry } = this.#deps;
    const protection = await readProtection(destination);
    const backup = await take();
    const plain = await encodeBackup(backup);
    await this.#assertSpace(destination.dir, backup, plain.length);
    const file = join(destination.dir, backupFileName(registry, backup.createdAtMs, protection !== undefined));
    await writeBackupFile(file, protection === undefined ? plain : await encryptBackup(plain, protection));
    const details = {
      revision: String(backup.revision),
      records: backup.records.length,
      encrypted: encrypts(destination),
      inDataDir: destination.isInDataDir,
    };
    audit.record({ kind: 'backup.created', actor: `registry/${registry}`, subject: file, outcome: 'done', details });
    telemetry.log.info(EVENT.backupCreated, { file, ...details });
  }

  /** Logins fail when the store or the audit file cannot grow, which is worse than a missed backup. */
  async #assertSpace(dir: string, { records }: Backup, fileBytes: number): Promise<void> {
    const [target, data] = await Promise.all([stat(dir), stat(this.#deps.dataDir)]);
    if (target.dev !== data.dev) return;
    const { bavail, blocks, bsize } = await statfs(dir);
    const reserveBytes = Math.min(RESERVE_BYTES, (blocks * bsize) / 10);
    const neededBytes = records.reduce((sum, { value }) => sum + value.length, reserveBytes + fileBytes);
    if (blocks === 0 || bavail * bsize >= neededBytes) return;
    throw new Error(
      `cannot write a backup to ${dir}: its disk has less than ${Math.ceil(neededBytes / MIB)} MiB free, which the store needs; free space on that disk`,
    );
  }

  async #loadState(): Promise<void> {
    try {
      const entries = stateSchema.parse(JSON.parse(await readFile(this.#stateFile, 'utf8')));
      for (const [dir, state] of entries) this.#saved.set(dir, state);
    } catch {
      // A missing or damaged file makes every backup due.
    }
  }
}

async function readProtection({ recipients, passphraseFile }: Destination): Promise<Protection | undefined> {
  if (recipients !== undefined) return { recipients };
  return passphraseFile === undefined ? undefined : { passphrase: await readSecret(passphraseFile, 'passphrase') };
}
