import { statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { StatusError } from '@xylem/grpc';
import { backupFileName, decodeBackup, encryptBackup, writeBackupFile } from '@xylem/registry/backup';
import { AdminService } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags, Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { chooseProtection } from '../../shared/host/backup-keys.ts';
import type { ProtectionFlags } from '../../shared/host/backup-keys.ts';
import { describeBackup } from '../../shared/output/backup.ts';

export interface BackupFlags extends AdminFlags, ProtectionFlags {
  readonly force?: boolean;
  readonly json?: boolean;
}

/**
 * Idle timeout of the download. It is long because the registry reads and compresses the whole store before it sends
 * the first byte.
 */
const SILENCE_LIMIT_MS = 5 * 60_000;
/** gRPC's DEADLINE_EXCEEDED. */
const DEADLINE_EXCEEDED = 4;

/** Downloads a backup, verifies it, and only then writes it. Rejects with a one-line error. */
export async function runBackup(target: string | undefined, flags: BackupFlags, terminal: Terminal): Promise<void> {
  const isDirectory = checkTarget(target ?? '.', flags);
  const protection = await chooseProtection(flags, (text) => terminal.note(text));
  const plain = await withRegistry(flags, download);
  const backup = await decodeBackup(plain, 'the backup from the registry');
  const bytes = protection === undefined ? plain : await encryptBackup(plain, protection);
  const name = backupFileName(backup.registry, backup.createdAtMs, protection !== undefined);
  const path = isDirectory || target === undefined ? join(target ?? '.', name) : target;
  if (path === '-') {
    await new Promise<void>((resolve, reject) => {
      process.stdout.write(bytes, (error) => (error ? reject(error) : resolve()));
    });
    terminal.note(`wrote a ${describeBackup(backup)}\n`);
  } else {
    await writeBackupFile(path, bytes);
    const { domain, createdAtMs, records, storeFormat } = backup;
    const createdAt = new Date(createdAtMs).toISOString();
    const encrypted = protection !== undefined;
    const summary = { file: path, domain, createdAt, records: records.length, storeFormat, encrypted };
    terminal.out(flags.json === true ? formatJsonOutput(summary) : `${path}: ${describeBackup(backup)}\n`);
  }
}

/** Returns whether the target is a directory. Throws a CommandError if the backup cannot be written there. */
function checkTarget(target: string, { force, json }: BackupFlags): boolean {
  if (target === '-') {
    if (json === true)
      throw new CommandError(
        STATUS.usage,
        '--json cannot be used when the backup goes to standard output; name a file',
      );
    if (!process.stdout.isTTY) return false;
    throw new CommandError(
      STATUS.usage,
      'refusing to write a backup to a terminal; redirect the output, or name a file',
    );
  }
  const found = statSync(target, { throwIfNoEntry: false });
  if (found?.isDirectory() === true) return true;
  if (found === undefined) {
    const directory = target.endsWith('/') ? target : dirname(target);
    if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() === true) return false;
    throw new CommandError(
      STATUS.usage,
      `cannot write ${target}: the directory ${directory} does not exist; create it`,
    );
  }
  if (!found.isFile())
    throw new CommandError(STATUS.usage, `${target} is not a regular file; use - for standard output`);
  if (force === true) return false;
  throw new CommandError(STATUS.usage, `${target} already exists; choose another name, or add --force to replace it`);
}

async function download({ channel, deadlineMs }: Registry): Promise<Buffer> {
  const stream = channel.stream(AdminService.backup);
  const limitMs = Math.max(deadlineMs, SILENCE_LIMIT_MS);
  const silence = setTimeout(() => stream.cancel(`no data received within ${limitMs} ms`, DEADLINE_EXCEEDED), limitMs);
  const chunks: Uint8Array[] = [];
  try {
    stream.send({});
    for await (const { chunk } of stream) {
      chunks.push(chunk);
      silence.refresh();
    }
    const end = await stream.closed;
    if (end.kind !== 'ended') throw new StatusError(end.kind === 'failed' ? end.code : DEADLINE_EXCEEDED, end.detail);
  } finally {
    clearTimeout(silence);
  }
  return Buffer.concat(chunks);
}
