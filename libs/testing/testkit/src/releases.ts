/** Builds released versions of Xylem from git history, for the compatibility suite. */
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { buildOnce } from './build-once.ts';
import { assertNotInTest, cachePath } from './cache.ts';
import { findDownload } from './downloads.ts';
import { runFetch } from './run-fetch.ts';

export interface Release {
  /** The version, such as `0.8`. */
  readonly name: string;
  /** A commit or a tag. */
  readonly ref: string;
  /** Format of its stored data. Services of the same format work with each other, but differ in features. */
  readonly format: number;
  /** The version of Node.js that its executables embed. Its sources may not run on a later one. */
  readonly node: string;
}

const REPOSITORY = join(import.meta.dirname, '..', '..', '..', '..');

export const RELEASES_FILE = 'tools/compatibility/releases.json';

/** Returns every release, oldest first. */
export function readReleases(root: string = REPOSITORY): readonly Release[] {
  return JSON.parse(readFileSync(join(root, RELEASES_FILE), 'utf8')) as readonly Release[];
}

/** Returns the release with this name. A test of how a release treats a feature that it predates names that release. */
export function findRelease(name: string): Release {
  const release = readReleases().find((each) => each.name === name);
  if (release === undefined) throw new Error(`${RELEASES_FILE} lists no release named ${name}`);
  return release;
}

/** Returns the command that runs a release's `xylem`. The release is built once and then cached. */
export async function releaseCommand(release: Release): Promise<readonly [string, string]> {
  const commit = await run('git', ['rev-parse', '--verify', `${release.ref}^{commit}`], REPOSITORY).catch(
    (error: unknown) => {
      const remedy = 'fetch the full history with: git fetch --unshallow --tags';
      throw new Error(`cannot build ${release.name}: ${release.ref} is not in this clone; ${remedy}`, { cause: error });
    },
  );
  const cache = cachePath('releases');
  const checkout = join(cache, commit);
  await buildOnce(checkout, () => build(commit, cache, checkout));
  const programs = await findDownload(`npm:node-linux-${process.arch}@${release.node}`);
  return [join(programs, 'node'), join(checkout, 'apps', 'cli', 'bin', 'xylem.js')];
}

/**
 * Like `releaseCommand`, but returns the release's executable, which starts several times faster. The first had none.
 * Building it pays off for a test that runs many commands.
 */
export async function shippedReleaseCommand(release: Release): Promise<readonly [string, ...string[]]> {
  const fromSource = await releaseCommand(release);
  if (release.format === 1) return fromSource;
  const checkout = join(fromSource[1], '..', '..', '..', '..');
  const executable = `${checkout}.executable`;
  await buildOnce(executable, () => buildExecutable(fromSource[0], checkout, executable));
  return [executable];
}

async function buildExecutable(node: string, checkout: string, executable: string): Promise<void> {
  const postject = join(await findDownload('npm:postject@1.0.0-alpha.6'), '..', 'postject');
  for (const tool of [join(REPOSITORY, 'node_modules', 'esbuild'), postject]) {
    // The checkout has no development dependencies. Another test file may be using the link, so it is replaced atomically.
    const link = join(checkout, 'node_modules', basename(tool));
    if (existsSync(link)) continue;
    symlinkSync(tool, `${link}.${process.pid}`);
    renameSync(`${link}.${process.pid}`, link);
  }
  const draft = `${executable}.${process.pid}`;
  const script = `const { temporaryExecutable } = await import('./tools/shipping/executable.ts');
    fs.copyFileSync(await temporaryExecutable(process.cwd()), process.argv[1]);`;
  await run(node, ['--input-type=module', '--eval', script, draft], checkout);
  renameSync(draft, executable);
}

async function build(commit: string, cache: string, checkout: string): Promise<void> {
  assertNotInTest(`the release at ${commit}`);
  const scratch = mkdtempSync(join(cache, 'building-'));
  try {
    await run('git', ['archive', '--output', join(scratch, 'source.tar'), commit], REPOSITORY);
    await run('tar', ['-xf', 'source.tar'], scratch);
    rmSync(join(scratch, 'source.tar'));
    await run('npm', ['ci', '--omit=dev', '--ignore-scripts', '--no-audit', '--no-fund'], scratch);
    renameSync(scratch, checkout);
  } catch (error) {
    // Another test file may have finished the same build first.
    if (!existsSync(checkout)) throw error;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

async function run(command: string, args: readonly string[], cwd: string): Promise<string> {
  return (await runFetch(command, args, cwd)).trim();
}
