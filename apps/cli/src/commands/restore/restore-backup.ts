import { createReadStream, existsSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import {
  BackupError,
  decodeBackup,
  findOriginal,
  isolateForDrill,
  prepareBackup,
  restoreBackup,
  readBackupRootCertificate,
  readRolledBackStore,
  rememberOriginal,
  RestoreRefusedError,
  savePolicyReview,
  saveRolledBackStore,
} from '@xylem/registry/backup';
import type { Backup, PreparedBackup } from '@xylem/registry/backup';
import { getRegistryDataDir, loadRegistryConfig } from '@xylem/registry/config';
import type { RegistrySettings } from '@xylem/registry/config';
import { AuditError, findAuditLogs } from '@xylem/audit';
import { stateDirectory } from '@xylem/client/profiles/config';
import { serviceEnvironment } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { withDirectoryOwnership } from '@xylem/client/host/service-directory';
import type { Terminal } from '@xylem/client/terminal/terminal';
import * as z from 'zod';
import { DEFAULT_DRILL_DIRECTORY, checkDrillDirectory, describeUntested, refuseDrill } from './drill.ts';
import { aimAtDrill } from '../../shared/server-files/drill-remedies.ts';
import { serverFiles, writeDrillFiles } from '../../shared/server-files/files.ts';
import { restoreServerFiles } from './restore-files.ts';
import { unlockBackup } from '../../shared/host/backup-keys.ts';
import { formatRepeatedRestore, keepForce, readPolicyFile } from './restore-command.ts';
import type { RestoreFlags } from './restore-command.ts';
import { formatRestoreReport, markUndecided } from './restore-report.ts';
import { describeBackup } from '../../shared/output/backup.ts';

interface Restored {
  /** Path of the file in which the replaced records were saved, if any. */
  readonly savedTo: string | undefined;
  readonly notes: readonly string[];
}

/** Maximum size of a compressed backup, several times that of the largest possible etcd store. */
const MAX_FILE_BYTES = 2 * 1024 ** 3;

/** Verifies the whole backup before it changes anything. Rejects with a one-line error. */
export async function runRestore(file: string | undefined, flags: RestoreFlags, terminal: Terminal): Promise<void> {
  if (flags.dir !== undefined && flags.config !== undefined) {
    throw new CommandError(
      STATUS.usage,
      '--dir and --config cannot be used together; use --dir for xylem server, --config for a registry',
    );
  }
  if (flags.replay === false && flags.auditLog !== undefined)
    throw new CommandError(STATUS.usage, '--audit-log and --no-replay cannot be used together; remove one');
  if (file !== undefined && (flags.acceptRollback === true || flags.snapshotTime !== undefined))
    throw new CommandError(
      STATUS.usage,
      '--accept-rollback and --snapshot-time take no backup file; remove them or the file',
    );
  if (flags.drill !== true && (flags.address ?? flags.port) !== undefined)
    throw new CommandError(
      STATUS.usage,
      '--address and --port need --drill; after a restore, pass them to xylem server',
    );
  if (flags.drill === true) checkDrillDirectory(serverFiles(serverDirectory(flags)), flags.force === true);
  try {
    const lines = await (file === undefined ? acceptRollback(flags) : restoreFile(file, flags, terminal));
    terminal.out(`${lines.join('\n')}\n`);
  } catch (error) {
    const isUsage = error instanceof BackupError || error instanceof AuditError;
    throw isUsage ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
  }
}

async function restoreFile(file: string, flags: RestoreFlags, terminal: Terminal): Promise<readonly string[]> {
  const name = describeFile(file);
  const backup = await readBackup(file, name, flags, terminal);
  const prepared = await prepare(backup, name, flags);
  if (flags.check === true) return [`${name}: valid ${describeBackup(backup)}`, ...formatReport(prepared, file, flags)];
  if (flags.drill !== true) {
    refuseDrill(backup, name, flags.config === undefined ? serverDirectory(flags) : undefined);
    stopWithoutLog(prepared, file, keepForce(flags));
  }
  await stopForReview(prepared, file, keepForce(flags));
  const restored = `restored the ${describeBackup(backup)}`;
  if (flags.drill === true) return [restored, ...(await writeDrill(prepared, file, flags))];
  const original = await findOriginal(backup);
  const lines = await write(rememberOriginal(prepared), file, flags, original.length > 0);
  const warning = `warning: the original still answers at ${original.join(', ')}; stop it before you start this copy, or test the backup with xylem restore --drill instead`;
  return [restored, ...lines, ...(original.length > 0 ? [warning] : [])];
}

async function writeDrill(prepared: PreparedBackup, file: string, flags: RestoreFlags): Promise<readonly string[]> {
  const [files, name] = [serverFiles(serverDirectory(flags)), describeFile(file)];
  const isolated = await isolateForDrill(prepared);
  await writeDrillFiles(files, prepared.domain, flags);
  await toServer({ ...isolated, server: undefined }, name, flags, formatRepeatedRestore(file, flags));
  return [
    ...formatReport(prepared, file, flags).map((line) => aimAtDrill(line, files.admin)),
    ...describeUntested(prepared, readBackupRootCertificate(prepared, name)),
  ];
}

async function acceptRollback(flags: RestoreFlags): Promise<readonly string[]> {
  if (flags.passphraseFile !== undefined)
    throw new CommandError(STATUS.usage, '--accept-rollback reads no backup file; remove --passphrase-file');
  const options = { force: flags.force === true, snapshotAtMs: parseSnapshotTime(flags.snapshotTime) };
  const config = flags.config ?? serverFiles(serverDirectory(flags)).registry;
  if (flags.config === undefined && !existsSync(config))
    throw new CommandError(
      STATUS.usage,
      `${config} does not exist; specify the server's directory with --dir, or the registry's configuration with --config`,
    );
  const settings = registrySettings(config, flags.config === undefined ? {} : serviceEnvironment());
  const backup = await readRolledBackStore(settings, options);
  const prepared = await prepare(backup, 'the store', flags);
  const state = `its state of ${new Date(prepared.createdAtMs).toISOString()}`;
  if (flags.check === true)
    return [`the store would be treated as rolled back to ${state}`, ...formatReport(prepared, undefined, flags)];
  stopWithoutLog(prepared, undefined, keepForce(flags));
  await stopForReview(prepared, undefined, keepForce(flags));
  const file = await saveRolledBackStore(settings, backup);
  const lines = await write(prepared, file, { ...flags, force: true }).catch((error: unknown) => {
    if (error instanceof RestoreRefusedError) rmSync(file);
    throw error;
  });
  return [
    `accepted the rollback of the store to ${state}`,
    `an unencrypted backup of that state is in ${file}`,
    ...lines,
  ];
}

function parseSnapshotTime(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const atMs = z.iso.datetime({ offset: true }).safeParse(text).success ? Date.parse(text) : Number.NaN;
  if (atMs <= Date.now()) return atMs;
  const remedy = 'use a past time with a time zone, such as 2026-12-25T03:15:00Z';
  throw new CommandError(STATUS.usage, `invalid --snapshot-time ${JSON.stringify(text)}; ${remedy}`);
}

function describeFile(file: string): string {
  return file === '-' ? 'standard input' : resolve(file);
}

async function prepare(backup: Backup, name: string, flags: RestoreFlags): Promise<PreparedBackup> {
  readBackupRootCertificate(backup, name);
  const logs = flags.replay === false ? [] : [...listOwnAuditFiles(backup, flags), ...(flags.auditLog ?? [])];
  return prepareBackup(backup, await findAuditLogs(logs), readPolicyFile(flags.policy));
}

/** Without a log, everything that was withdrawn returns. The operator accepts that with `--no-replay`. */
function stopWithoutLog({ report }: PreparedBackup, file: string | undefined, flags: RestoreFlags): void {
  if (report.logs.length > 0 || flags.replay === false) return;
  const problem =
    "nothing was restored, because no registry's audit log was found, so all access that was withdrawn since would return";
  const withLog = formatRepeatedRestore(file, flags, 'audit-log');
  const withoutLog = formatRepeatedRestore(file, { ...flags, auditLog: [], replay: false });
  throw new CommandError(STATUS.usage, `${problem}; run: ${withLog}; or, if every log is lost: ${withoutLog}`);
}

/** If the logs do not prove the latest policy, saves its text and rejects with the command that completes the restore. */
async function stopForReview(prepared: PreparedBackup, file: string | undefined, flags: RestoreFlags): Promise<void> {
  const { unprovenPolicy, missingLogs } = prepared;
  if (unprovenPolicy === undefined) return;
  const dataDir =
    flags.config === undefined
      ? serverDirectory(flags)
      : getRegistryDataDir(registrySettings(flags.config, serviceEnvironment()));
  // A drill needs an empty directory.
  const review = await (flags.drill === true
    ? savePolicyReview(tmpdir(), unprovenPolicy)
    : withDirectoryOwnership(dataDir, async () => savePolicyReview(dataDir, unprovenPolicy)));
  const command = formatRepeatedRestore(file, { ...flags, policy: review.file });
  const names = escapeUnprintable(missingLogs.join(', '));
  const cause =
    missingLogs.length === 0
      ? `the latest policy is not known for certain: ${escapeUnprintable(unprovenPolicy.cause)};`
      : `access that was withdrawn through ${missingLogs.length === 1 ? 'registry' : 'registries'} ${names} would return; ` +
        `copy the audit file of each to this machine, and run, with one --audit-log for each: ${formatRepeatedRestore(file, flags, 'audit-log')}; only if a log is lost for good,`;
  throw new CommandError(STATUS.usage, `nothing was restored, because ${cause} ${review.advice}; then run: ${command}`);
}

function formatReport(prepared: PreparedBackup, file: string | undefined, flags: RestoreFlags): readonly string[] {
  return formatRestoreReport(prepared, flags.check === true, (input) => formatRepeatedRestore(file, flags, input));
}

/** Restores the backup into the store, and returns lines that report the result. */
async function write(
  prepared: PreparedBackup,
  file: string,
  flags: RestoreFlags,
  isBesideOriginal = false,
): Promise<readonly string[]> {
  const { savedTo, notes } = await (flags.config === undefined
    ? toServer(prepared, describeFile(file), flags, formatRepeatedRestore(file, flags), isBesideOriginal)
    : toRegistry(prepared, describeFile(file), flags.config, flags));
  markUndecided(prepared.report);
  return [
    ...(savedTo === undefined ? [] : [`the previous records were saved to ${savedTo}`]),
    ...formatReport(prepared, file, flags),
    ...notes,
  ];
}

/** Returns the audit files of the restored registry that exist on this machine. */
function listOwnAuditFiles({ server }: Backup, flags: RestoreFlags): readonly string[] {
  // The log of an earlier drill says nothing about the original.
  if (flags.drill === true) return server ? [join(server.directory, 'registry.audit')].filter(existsSync) : [];
  const directory = serverDirectory(flags);
  const config = flags.config ?? serverFiles(directory).registry;
  const env = flags.config === undefined ? {} : serviceEnvironment();
  // Ignore a missing or invalid configuration here. It matters only later, when the store is written.
  const outcome = loadRegistryConfig({ argv: ['--config', config], env });
  const directories = flags.config === undefined ? [directory, ...(server ? [server.directory] : [])] : [];
  return [
    outcome.kind === 'loaded' ? outcome.config.audit.file : undefined,
    ...directories.map((each) => join(each, 'registry.audit')),
  ].filter((file): file is string => file !== undefined && existsSync(file));
}

export function serverDirectory({ dir, drill }: RestoreFlags): string {
  return resolve(dir ?? (drill === true ? DEFAULT_DRILL_DIRECTORY : join(stateDirectory(), 'server')));
}

async function toRegistry(
  backup: PreparedBackup,
  name: string,
  config: string,
  flags: RestoreFlags,
): Promise<Restored> {
  const target = registrySettings(config, serviceEnvironment());
  const directory = target.store.kind === 'embedded' ? target.store.dataDir : getRegistryDataDir(target);
  const savedTo = await withDirectoryOwnership(directory, () =>
    restoreBackup(backup, { ...optionsOf(name, flags), target }),
  );
  return { savedTo, notes: [`next, start the registries: xylem registry --config ${config}`] };
}

/** @param repeat The command that repeats this restore. */
async function toServer(
  backup: PreparedBackup,
  name: string,
  flags: RestoreFlags,
  repeat: string,
  isBesideOriginal = false,
): Promise<Restored> {
  const directory = serverDirectory(flags);
  const files = serverFiles(directory);
  const isConfigured = existsSync(files.registry);
  if (!isConfigured && backup.server === undefined) {
    const problem = `${name} is a backup of a standalone registry, and ${directory} is not the data directory of a server`;
    throw new CommandError(STATUS.usage, `${problem}; specify the registry's configuration with --config`);
  }
  const target = isConfigured ? registrySettings(files.registry, {}) : { directory };
  return withDirectoryOwnership(directory, async () => {
    const savedTo = await restoreBackup(backup, { ...optionsOf(name, flags), target });
    let notes: readonly string[];
    try {
      notes = restoreServerFiles(files, backup.server, readBackupRootCertificate(backup, name), isBesideOriginal);
    } catch (error) {
      const saved = savedTo === undefined ? '' : ` (the previous one is ${savedTo})`;
      const problem = `the store was restored${saved}, but the other files in ${directory} were not: ${errorMessage(error)}`;
      const message = `${problem}; before you start the server, fix that and run: ${repeat}`;
      throw new CommandError(STATUS.failed, message, { cause: error });
    }
    const start = `xylem server${flags.dir === undefined ? '' : ` --dir ${directory}`}`;
    return { savedTo, notes: [...notes, `next, start the server: ${start} (add --yes to install it as a service)`] };
  });
}

function optionsOf(file: string, { force }: RestoreFlags): { file: string; force: boolean; actor: string } {
  return { file, force: force === true, actor: `uid/${process.getuid?.() ?? 'unknown'}` };
}

function registrySettings(file: string, env: Parameters<typeof loadRegistryConfig>[0]['env']): RegistrySettings {
  const outcome = loadRegistryConfig({ argv: ['--config', file], env });
  if (outcome.kind === 'loaded') return outcome.config;
  throw new CommandError(STATUS.usage, outcome.text.trimEnd());
}

async function readBackup(file: string, name: string, flags: RestoreFlags, terminal: Terminal): Promise<Backup> {
  if (file === '-' && flags.identity?.includes('-') === true)
    throw new CommandError(STATUS.usage, 'the backup and --identity cannot both be standard input; name a file');
  const bytes = await readBytes(file, name);
  return decodeBackup(await unlockBackup(bytes, name, flags, (text) => terminal.note(text)), name);
}

async function readBytes(file: string, name: string): Promise<Buffer> {
  const input: AsyncIterable<Buffer> = file === '-' ? process.stdin : createReadStream(file);
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of input) {
      size += chunk.length;
      if (size > MAX_FILE_BYTES) throw new Error('it is larger than 2 GiB');
      chunks.push(chunk);
    }
  } catch (error) {
    throw new CommandError(STATUS.usage, `cannot read ${name}: ${errorMessage(error).split(',', 1)[0]}`, {
      cause: error,
    });
  }
  return Buffer.concat(chunks);
}
