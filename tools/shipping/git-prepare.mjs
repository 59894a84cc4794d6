/**
 * The `prepare` script, which builds the program when npm installs Xylem from a git URL. npm clones the repository
 * into its cache, runs `npm install` and this script there, and packs the `files` of package.json.
 */
import { lstatSync, mkdirSync, readlinkSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

import { runChild } from '../launcher/child.mjs';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

/**
 * Works around `npm install --global`, whose nested `npm install` inherits the flag and replaces the destination
 * directory with a link to the temporary clone. npm would unpack into the clone and then delete it.
 */
function restoreGlobalDirectory() {
  const prefix = process.env['npm_config_global_prefix'];
  if (prefix === undefined) return;
  const directory = join(prefix, process.platform === 'win32' ? '' : 'lib', 'node_modules', 'xylem');
  if (lstatSync(directory, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return;
  if (resolve(realpathSync(dirname(directory)), readlinkSync(directory)) !== root) return;
  rmSync(directory);
  mkdirSync(directory);
}

/** Returns the environment without the settings that would make the clone's own `npm ci` global. */
function localEnvironment() {
  const isGlobalSetting = /^npm_config_(global|location|local_prefix|omit|package|call)$/i;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !isGlobalSetting.test(name)));
}

// npm also runs this script in a checkout and in the nested install. Only the run before packing has work to do.
const isBeforePacking = basename(root).startsWith('git-clone') && process.env['_PACOTE_NO_PREPARE_'] === undefined;
if (isBeforePacking) {
  restoreGlobalDirectory();
  // Do not refuse too old a Node.js: the nested install has already deleted the installed version, which may run an agent.
  const build = [join(root, 'tools', 'launcher.mjs'), 'tools/package.ts', '--npm-directory'];
  process.exitCode = await runChild(process.execPath, build, localEnvironment());
}
