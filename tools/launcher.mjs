/**
 * Runs a repository script on a supported Node.js: `node tools/launcher.mjs <program> [args...]`.
 *
 * The launcher is plain JavaScript that needs only Node.js 18 or later. If the running version is too old for Xylem, it
 * downloads the pinned one to a cache. It installs missing or outdated dependencies, and runs the script as a child
 * process. Its own messages go to stderr so that they do not mix with the script's output.
 */
import { existsSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

import { runChild } from './launcher/child.mjs';
import { ensureDependencies } from './launcher/dependencies.mjs';
import { LauncherError } from './launcher/install.mjs';
import { detectHost, ensureNode } from './launcher/node-runtime.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
/** Node.js compile cache, which halves startup time. It is not in /tmp because other users can write there. */
const COMPILE_CACHE = join(detectHost().cacheDirectory, 'compile');

/** @param {readonly string[]} argv The program's path relative to the repository root, followed by its arguments. */
async function main(argv) {
  const [program, ...args] = argv;
  if (program === undefined) throw new LauncherError('Usage: node tools/launcher.mjs <program> [args...]');
  const node = await ensureNode(log);
  const path = [...node.binDirectories, process.env['PATH'] ?? ''].join(delimiter);
  const env = { NODE_COMPILE_CACHE: COMPILE_CACHE, ...process.env, PATH: path };
  await ensureDependencies(root, env, node.npm, log);
  const file = join(root, program);
  if (!existsSync(file)) throw new LauncherError(`Cannot find ${program} in ${root}.`);
  return runChild(node.executable, [file, ...args], env);
}

/** @param {string} message */
function log(message) {
  process.stderr.write(`xylem: ${message}\n`);
}

main(process.argv.slice(2)).then(
  (code) => process.exit(code),
  (error) => {
    log(error instanceof LauncherError ? error.message : `Unexpected error: ${error?.stack ?? error}`);
    process.exit(1);
  },
);
