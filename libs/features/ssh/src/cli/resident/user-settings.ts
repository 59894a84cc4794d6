/** Like `readUserSshSettings`, for a process that must not block and that outlives changes to ~/.ssh/config. */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { standardDirectory } from '@xylem/client/profiles/profiles';
import { parseSshSettings, withoutGeneratedConfig, writeQueryConfiguration } from '../openssh/program.ts';
import type { SshSettings } from '../openssh/program.ts';
import type { Caller } from './caller.ts';

/**
 * A short timeout, because a slow `Match exec` command may be trying to prompt, which works only in the caller's own
 * process.
 */
const QUERY_TIMEOUT_MS = 5_000;
const MAX_HOSTS = 1_000;
/**
 * Matches directives that prevent caching, because their effect can change while the files and their directories stay
 * the same.
 */
const DYNAMIC = /^[ \t]*Match\b.*\b(?:exec|localnetwork)\b|^[^#\n]*\$\{|^[ \t]*Include\b.*[*?[]\S*\//im;
const READ_FILE =
  /^debug1: (?:Reading configuration data (.+?)(?: \(parse only\))?|.*: include (.+) matched no files)$/gm;

const cache = new Map<string, { settings: SshSettings; paths: readonly string[]; versions: string | undefined }>();

/**
 * Runs `ssh -G` in the caller's environment, and caches the result until the configuration changes. Rejects if ssh
 * fails.
 */
export async function queryCallerSshSettings(host: string, { pid, env }: Caller): Promise<SshSettings> {
  const key = `${host} ${env['PATH']}`;
  const cached = cache.get(key);
  const before = describeVersions(cached?.paths ?? []);
  if (cached?.versions === before) return cached.settings;
  const query = writeQueryConfiguration();
  const args = ['-G', '-v', '-F', query, '-o', 'CanonicalizeHostname=no', host];
  const options = { cwd: `/proc/${pid}/cwd`, env: withoutGeneratedConfig(env), timeout: QUERY_TIMEOUT_MS };
  const { stdout, stderr } = await promisify(execFile)('ssh', args, options).finally(() =>
    rmSync(query, { force: true }),
  );
  const settings = parseSshSettings(stdout);
  const files = [...stderr.matchAll(READ_FILE)]
    .map(([, read, missing = '']) => read ?? missing.replace(/^~/, () => homedir()))
    .filter((file) => file !== query && !file.startsWith(`${standardDirectory()}/`));
  if (cache.size >= MAX_HOSTS) cache.clear();
  // Track the directories too, to notice a new file that an Include may match.
  const paths = [...new Set(files.flatMap((file) => [file, dirname(file)]))];
  // The result is valid for the versions from before the query, so the first query only learns which files to track.
  // Comparing timestamps with the time of the query would fail on a file server, which has its own clock.
  const versions = paths.join() === cached?.paths.join() ? before : undefined;
  // Do not cache if ssh escaped characters in a logged path.
  if (files.length > 0 && !files.some(isDynamic) && !paths.some((path) => path.includes('\\')))
    cache.set(key, { settings, paths, versions });
  return settings;
}

function isDynamic(file: string): boolean {
  return statSync(file, { throwIfNoEntry: false })?.isFile() === true && DYNAMIC.test(readFileSync(file, 'utf8'));
}

/** Returns a string that changes whenever one of the files changes. */
export function describeVersions(paths: readonly string[]): string {
  return paths.map((path) => statSync(path, { throwIfNoEntry: false })?.ctimeMs).join();
}
