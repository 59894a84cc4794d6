/** Installs the third-party programs that only the extended tests need. Downloads are cached between runs. */
import { execFile } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { APT_SCRIPT } from './apt-script.ts';
import { buildOnce } from './build-once.ts';

const INSTALL_TIMEOUT_MS = 15 * 60_000;

/** Returns the path of `name` in the cache of downloaded programs. Only its parent directory is created. */
export function cacheDirectory(name: string): string {
  const cache = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'xylem', 'programs');
  mkdirSync(cache, { recursive: true });
  return join(cache, name);
}

/** Returns the directory `name` in the cache, and calls `install` first unless an earlier call has finished. */
export async function installOnce(name: string, install: (directory: string) => Promise<unknown>): Promise<string> {
  const directory = cacheDirectory(name);
  // A conda environment cannot be moved into place, so a marker file shows that the installation finished.
  const marker = join(directory, '.complete');
  const build = async (): Promise<void> => {
    rmSync(directory, { recursive: true, force: true });
    await install(directory);
    writeFileSync(marker, '');
  };
  await buildOnce(directory, build, marker);
  return directory;
}

/** Installs the Debian packages that are missing, without starting their services. Needs root or passwordless sudo. */
export async function installDebianPackages(...packages: readonly string[]): Promise<void> {
  const status = await run('dpkg-query', ['--show', '--showformat=${Package} ${db:Status-Status}\n']);
  const installed = new Set(status.split('\n'));
  const missing = packages.filter((name) => !installed.has(`${name} installed`));
  if (missing.length === 0) return;
  // The lock keeps concurrent test files from removing each other's policy-rc.d.
  const install = ['flock', '/run/lock/xylem-tests-apt', 'sh', '-c', APT_SCRIPT, 'sh', ...missing];
  try {
    await (process.getuid?.() === 0 ? run('env', install) : run('sudo', ['-n', ...install]));
  } catch (error) {
    throw new Error(`cannot install ${missing.join(', ')}; install them with apt-get and run the test again`, {
      cause: error,
    });
  }
}

/** Installs a conda-forge package such as `gitea=1.24` with micromamba, and returns the directory of its programs. */
export async function installCondaPackage(spec: string): Promise<string> {
  const directory = await installOnce(spec.replaceAll(/[^\w.]+/g, '-'), async (prefix) => {
    try {
      await run('micromamba', ['create', '--yes', '--quiet', '--prefix', prefix, '--channel', 'conda-forge', spec]);
    } catch (error) {
      throw new Error(`cannot install ${spec} from conda-forge; check that micromamba is in PATH`, { cause: error });
    }
  });
  return join(directory, 'bin');
}

/** Installs an npm package such as `node-red@5.0.7`, and returns the directory of its programs. */
export async function installNpmPackage(spec: string): Promise<string> {
  const directory = await installOnce(spec.replaceAll(/[^\w.]+/g, '-'), (prefix) =>
    run('npm', ['install', '--prefix', prefix, '--ignore-scripts', '--no-audit', '--no-fund', spec]),
  );
  return join(directory, 'node_modules', '.bin');
}

async function run(command: string, args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(command, args, { timeout: INSTALL_TIMEOUT_MS, maxBuffer: 2 ** 26 });
  return stdout;
}
