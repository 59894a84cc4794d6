/**
 * Runs a repository script on the pinned Node.js version: `node tools/launcher.mjs <program> [args...]`.
 *
 * The launcher is plain JavaScript that needs only Node.js 18 or later. It downloads the pinned version to a cache if
 * necessary, installs missing or outdated dependencies, and runs the script as a child process. Its own messages go to
 * stderr so that they do not mix with the script's output.
 */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

import { runChild } from './launcher/child.mjs';
import { ensureDependencies } from './launcher/dependencies.mjs';
import { CannotGoOn } from './launcher/install.mjs';
import { ensureNode } from './launcher/node-runtime.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
/** Node.js compile cache, which halves startup time. It is not in /tmp because other users can write there. */
const COMPILED = join(homedir(), '.cache', 'xylem', 'compile');

/** @param {readonly string[]} argv program, relative to the repository's root, and its arguments */
async function main(argv) {
  const [program, ...args] = argv;
  if (program === undefined) throw new CannotGoOn('Usage: node tools/launcher.mjs <program> [args...]');
  const node = await ensureNode(say);
  const path = [...node.binFolders, process.env['PATH'] ?? ''].join(delimiter);
  const env = { NODE_COMPILE_CACHE: COMPILED, ...process.env, PATH: path };
  await ensureDependencies(root, env, node.npm, say);
  const file = join(root, program);
  if (!existsSync(file)) throw new CannotGoOn(`There is no program ${program} in ${root}.`);
  return runChild(node.executable, [file, ...args], env);
}

/** @param {string} sentence */
function say(sentence) {
  process.stderr.write(`xylem: ${sentence}\n`);
}

main(process.argv.slice(2)).then(
  (code) => process.exit(code),
  (error) => {
    say(error instanceof CannotGoOn ? error.message : `Failed unexpectedly: ${error?.stack ?? error}`);
    process.exit(1);
  },
);
