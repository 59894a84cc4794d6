import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';

import { CannotGoOn, npmAtHand, runNpm } from './install.mjs';
import { PINNED_NODE, PINNED_NPM } from './pinned.mjs';

const VERSIONS = new Set([...PINNED_NODE.values()].map(({ version }) => version));
const [VERSION = ''] = VERSIONS;

/**
 * @typedef {object} NodeRuntime
 * @property {string} executable
 * @property {readonly string[]} binFolders Directories to prepend to PATH.
 * @property {import('./install.mjs').Npm} npm The matching npm.
 */

/**
 * The environment that the launcher runs in.
 * @typedef {object} Host
 * @property {string} version Version of the running Node.js.
 * @property {string} platform such as `linux-x64`
 * @property {string} cacheFolder
 * @property {import('./install.mjs').Npm} npm
 */

/** @returns {Host} */
export function hostAtHand() {
  return {
    version: process.versions.node,
    platform: `${process.platform}-${process.arch}`,
    cacheFolder: join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'xylem'),
    npm: npmAtHand(),
  };
}

/**
 * Returns the running Node.js if it is a pinned version. Otherwise returns the cached one, downloading it if needed.
 * @param {(sentence: string) => void} say
 * @param {Host} [host]
 * @returns {Promise<NodeRuntime>} rejects with CannotGoOn
 */
export async function ensureNode(say, host = hostAtHand()) {
  const { version, platform } = host;
  if (VERSIONS.has(version)) {
    return { executable: process.execPath, binFolders: [dirname(process.execPath)], npm: host.npm };
  }
  const node = PINNED_NODE.get(platform);
  if (node === undefined) {
    throw new CannotGoOn(
      `Xylem runs on Node ${VERSION}, not ${version}, and none can be fetched for ${platform}; install it and start again.`,
    );
  }
  return fetchNode(node, host, (folder) =>
    say(`Xylem runs on Node ${node.version}, not ${version}: fetching it with npm into ${folder} (once, about 60 MB).`),
  );
}

/**
 * Returns the given Node.js build, downloading it unless it is cached. It is installed in a temporary directory and
 * then renamed, so a cache entry is always complete and concurrent launchers are safe.
 * @param {import('./pinned.mjs').PinnedPackage} node
 * @param {Pick<Host, 'platform' | 'cacheFolder' | 'npm'>} host
 * @param {(folder: string) => void} onFetch called before anything is fetched
 * @returns {Promise<NodeRuntime>} rejects with CannotGoOn
 */
export async function fetchNode(node, { platform, cacheFolder, npm }, onFetch) {
  const folder = join(cacheFolder, 'node', `${node.version}-${platform}`);
  const runtime = runtimeIn(folder, node.name);
  if (existsSync(runtime.executable)) return runtime;
  onFetch(folder);
  const fresh = makeFolder(dirname(folder));
  try {
    writeLockfile(fresh, [node, PINNED_NPM]);
    await runNpm(npm, ['ci', '--ignore-scripts'], {
      cwd: fresh,
      env: process.env,
      purpose: `fetch Node ${node.version}`,
    });
    if (platform === `${process.platform}-${process.arch}`)
      assertRuns(runtimeIn(fresh, node.name).executable, node.version);
    renameUnlessThere(fresh, folder);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
  return runtime;
}

/**
 * @param {string} folder
 * @param {string} name
 * @returns {NodeRuntime}
 */
function runtimeIn(folder, name) {
  const modules = join(folder, 'node_modules');
  const binFolder = join(modules, name, 'bin');
  const executable = join(binFolder, 'node');
  const npmCli = join(modules, 'npm', 'bin', 'npm-cli.js');
  return { executable, binFolders: [binFolder, join(modules, '.bin')], npm: { command: executable, prefix: [npmCli] } };
}

/**
 * Writes a lockfile so that npm verifies the packages against their pinned hashes.
 * @param {string} folder
 * @param {readonly import('./pinned.mjs').PinnedPackage[]} packages
 */
function writeLockfile(folder, packages) {
  const dependencies = Object.fromEntries(packages.map(({ name, version }) => [name, version]));
  const locked = packages.map(({ name, version, integrity }) => [`node_modules/${name}`, { version, integrity }]);
  const lock = { lockfileVersion: 3, packages: { '': { dependencies }, ...Object.fromEntries(locked) } };
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies }));
  writeFileSync(join(folder, 'package-lock.json'), JSON.stringify(lock));
}

/** @param {string} parent */
function makeFolder(parent) {
  try {
    mkdirSync(parent, { recursive: true });
    return mkdtempSync(join(parent, '.fetching-'));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new CannotGoOn(
      `Cannot keep Node in ${parent} (${reason}); set XDG_CACHE_HOME to a folder that can be written.`,
    );
  }
}

/**
 * @param {string} executable
 * @param {string} version
 */
function assertRuns(executable, version) {
  try {
    execFileSync(executable, ['--version'], { stdio: 'ignore' });
  } catch {
    throw new CannotGoOn(
      `The fetched Node does not run on this system (it needs glibc); install Node ${version} and start again.`,
    );
  }
}

/**
 * @param {string} from
 * @param {string} to
 */
function renameUnlessThere(from, to) {
  try {
    renameSync(from, to);
  } catch (error) {
    if (!existsSync(to)) throw error;
  }
}
