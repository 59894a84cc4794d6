/** Third-party programs that are downloaded into the cache, each named by a text such as `conda:gitea=1.25`. */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { INSTALL_SCRIPT, unpackPackages } from './apt.ts';
import { buildOnce } from './build-once.ts';
import { assertNotInTest, cachePath } from './cache.ts';
import { runFetch } from './run-fetch.ts';

interface Source {
  /** The Debian packages that `fetch` uses. */
  readonly packages?: readonly string[];
  /** The subdirectory that `findDownload` returns. */
  readonly programs?: string;
  /** Fills an empty directory. */
  readonly fetch: (directory: string, names: readonly string[]) => Promise<unknown>;
}

const DEBIAN = 'http://deb.debian.org/debian';
const MAVEN = ['maven', 'default-jdk-headless'];

export const SOURCES: Readonly<Record<string, Source>> = {
  conda: {
    programs: 'env/bin',
    fetch: (directory, names) => {
      // micromamba lists its environments and keeps its packages in the home directory.
      const env = [`HOME=${cachePath('conda')}`, `MAMBA_ROOT_PREFIX=${cachePath('conda')}`];
      const settings = join(homedir(), '.condarc');
      if (existsSync(settings)) env.push(`CONDARC=${settings}`);
      const create = ['micromamba', 'create', '--yes', '--quiet', '--channel', 'conda-forge'];
      return runFetch('env', [...env, ...create, '--prefix', join(directory, 'env'), ...names]);
    },
  },
  npm: {
    programs: 'node_modules/.bin',
    fetch: (directory, names) =>
      runFetch('npm', ['install', '--prefix', directory, '--ignore-scripts', '--no-audit', '--no-fund', ...names]),
  },
  pip: {
    packages: ['python3-venv'],
    programs: 'bin',
    fetch: async (directory, names) => {
      await runFetch('python3', ['-m', 'venv', directory]);
      await runFetch(join(directory, 'bin/pip'), ['install', '--quiet', ...names]);
    },
  },
  go: { fetch: (directory, names) => runFetch('env', [`GOBIN=${directory}`, 'go', 'install', ...names]) },
  /** Programs that `go install` refuses, because their go.mod has a `replace` directive. */
  'go-tool': {
    fetch: (directory, names) => {
      const script = 'go mod init test; go get -tool "$@"; GOBIN=$PWD go install tool';
      return runFetch('sh', ['-ec', script, 'sh', ...names], directory);
    },
  },
  /** A go.mod that requires these packages, which are then in Go's own cache. */
  'go-module': {
    fetch: (directory, names) => runFetch('sh', ['-ec', 'go mod init test; go get "$@"', 'sh', ...names], directory),
  },
  maven: {
    packages: MAVEN,
    fetch: async (directory, names) => {
      for (const name of names) await runMaven(directory, 'dependency:copy', `-Dartifact=${name}`);
    },
  },
  'maven-with-dependencies': {
    packages: MAVEN,
    fetch: (directory, names) => {
      const dependencies = names.map((name) => `<dependency>${toCoordinates(name)}</dependency>`).join('');
      const project = `<modelVersion>4.0.0</modelVersion>${toCoordinates('test:test:1')}`;
      writeFileSync(
        join(directory, 'pom.xml'),
        `<project>${project}<dependencies>${dependencies}</dependencies></project>`,
      );
      return runMaven(directory, 'dependency:copy-dependencies');
    },
  },
  /** A root file system with these packages. Needs root. */
  debian13: {
    packages: ['debootstrap'],
    fetch: async (tree, names) => {
      // The mount namespace keeps an interrupted debootstrap from leaving /proc mounted in the tree.
      await runFetch('unshare', ['--mount', '/usr/sbin/debootstrap', '--variant=minbase', 'trixie', tree, DEBIAN]);
      // Java's packages cannot be configured without /proc.
      const enter = ['--pid', '--fork', '--mount-proc', `--root=${tree}`];
      await runFetch('unshare', [...enter, 'sh', '-c', INSTALL_SCRIPT, 'sh', ...names]);
    },
  },
  /** Packages for 32-bit ARM. They come from Debian unstable, because Node.js is too old in stable releases. */
  armhf: {
    fetch: async (tree, names) => {
      await unpackPackages(tree, names, { architecture: 'armhf', source: `${DEBIAN} sid main` });
      if (!existsSync(join(tree, 'lib'))) symlinkSync('usr/lib', join(tree, 'lib'));
    },
  },
};

/**
 * Returns the directory of a download, or that of its programs. `spec` is a key of `SOURCES`, a colon, and names that
 * are separated by spaces. The test runner finds such strings in the source, and fetches them before the first test.
 */
export async function findDownload(spec: string, onFetch?: () => void): Promise<string> {
  const [, kind = '', list = ''] = /^([\w-]+):(.+)$/s.exec(spec) ?? [];
  const source = SOURCES[kind];
  if (source === undefined) throw new Error(`${spec} must start with one of ${Object.keys(SOURCES).join(':, ')}:`);
  const names = list.trim().split(/\s+/);
  const label = `${kind}-${names[0]}`.replaceAll(/[^\w.]+/g, '-').slice(0, 40);
  const directory = cachePath('programs', `${label}-${hash('sha256', names.join(' ')).slice(0, 8)}`);
  // A conda environment cannot be moved into place, so a marker file shows that the download finished.
  const marker = join(directory, '.complete');
  const build = async (): Promise<void> => {
    assertNotInTest(spec);
    onFetch?.();
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory);
    await source.fetch(directory, names);
    writeFileSync(marker, '');
  };
  await buildOnce(directory, build, marker);
  return join(directory, source.programs ?? '');
}

function runMaven(directory: string, ...args: readonly string[]): Promise<string> {
  return runFetch('mvn', ['--quiet', '--batch-mode', ...args, `-DoutputDirectory=${directory}`], directory);
}

function toCoordinates(artifact: string): string {
  const [group, name, version] = artifact.split(':');
  return `<groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>`;
}
