/** Reads and writes the files of `xylem apply`, `diff` and `export`. The registry parses the files. */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { writeKeyFile } from '@xylem/pki';
import { TextFileError } from '@xylem/platform/read-text';
import { expandHome } from '@xylem/platform/home';
import type { resources } from '@xylem/wire/admin';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { makeDirectory } from '@xylem/platform';

/** Limit on the files' total size. It leaves room for other fields within the request limit of 16 MiB. */
const MAX_BYTES = 15_000_000;
const RESOURCE_FILE = /\.(?:ya?ml|json)$/i;

/** Reads files, directories with their subdirectories, and `-` for standard input. Throws a CommandError. */
export function readResourceFiles(paths: readonly string[], isPruning = false): resources.ResourceFile[] {
  const seen = new Set<string>();
  let bytes = 0;
  return [...new Set(paths)]
    .flatMap((path) => (path === '-' ? path : listFiles(expandHome(path), seen)))
    .map((path) => {
      const text = readInputFile(path, MAX_BYTES);
      if (isPruning && path === '-' && text.trim() === '')
        throw new CommandError(
          STATUS.usage,
          'standard input contains no resources, so nothing was pruned; check the command that produced it',
        );
      bytes += Buffer.byteLength(text);
      if (bytes <= MAX_BYTES) return { path: path === '-' ? '(standard input)' : path, text };
      throw new CommandError(STATUS.usage, 'the files are larger than 15 MB; divide them among several owners');
    });
}

/**
 * Lists resource files recursively. An unreadable path is an error, because `--prune` would remove the resources
 * declared there.
 */
function listFiles(path: string, seen: Set<string>): string[] {
  let names: readonly string[];
  try {
    const stats = statSync(path);
    // A pipe has no real path.
    const real = stats.isDirectory() || stats.isFile() ? realpathSync(path) : path;
    if (seen.has(real)) return [];
    seen.add(real);
    if (!stats.isDirectory()) return [path];
    names = readdirSync(path)
      .filter((name) => !name.startsWith('.') && (RESOURCE_FILE.test(name) || statSync(join(path, name)).isDirectory()))
      .sort();
  } catch (error) {
    // The error may concern an entry of the directory.
    const failed = error instanceof Error && 'path' in error ? String(error.path) : path;
    const { code, reason } = new TextFileError(failed, error);
    const cause = code === 'ENOENT' ? 'no such file or directory; check the path' : reason;
    throw new CommandError(STATUS.usage, `cannot read ${failed}: ${cause}`, { cause: error });
  }
  return names.flatMap((name) => listFiles(join(path, name), seen));
}

/**
 * Writes files that only this account can read, because the policy may hold secrets, into a directory that has no
 * resource files yet. Throws a CommandError.
 */
export function writeResourceFiles(directory: string, files: readonly resources.ResourceFile[]): void {
  if (files.some(({ path }) => !/^[a-z-]+\.yaml$/.test(path)))
    throw new CommandError(STATUS.protocol, 'the registry sent an invalid file name');
  const target = expandHome(directory);
  try {
    makeDirectory(target);
    const [existing] = listFiles(target, new Set());
    if (existing !== undefined) throw new Error(`it already contains ${existing}; choose an empty directory`);
    for (const { path, text } of files) writeKeyFile(join(target, path), text);
  } catch (error) {
    throw new CommandError(STATUS.usage, `cannot export to ${directory}: ${errorMessage(error)}`, { cause: error });
  }
}
