/**
 * `node compile.cjs <directory> <arguments...>` runs the bundled program in the given directory. On exit, it writes a V8
 * code cache next to each chunk, with the functions that have run and all those of frequent commands.
 */
const { readdirSync, readFileSync, writeFileSync } = require('node:fs');
const { setFlagsFromString } = require('node:v8');
const { Script } = require('node:vm');

/** The code of frequent commands, of which a build cannot run much because it has no deployment. */
const FREQUENT =
  /^.*\/\/ (?:libs\/core\/(?:base|client|connection|grpc|net|platform|status)|apps\/cli\/src\/(?:commands\/ls|program)|libs\/core\/policy\/src\/labels|libs\/core\/(?:pki|service)\/src\/(?:certificates|credentials|files|config)|libs\/features\/ssh\/src\/cli\/(?:commands|openssh)|node_modules\/(?:@grpc\/grpc-js|commander|yaml|zod))\//;

const [node = '', , directory = '', ...args] = process.argv;
/** @type {Map<string, { script: Script, exports: unknown, loaded: boolean }>} */
const parts = new Map();
for (const file of readdirSync(directory)) {
  const text = readFileSync(`${directory}/${file}`, 'latin1');
  setFlagsFromString(FREQUENT.test(text) ? '--no-lazy' : '--lazy');
  parts.set(`./${file}`, { script: new Script(text, { filename: file }), exports: {}, loaded: false });
}
// A cache is valid only under the flags with which it was written.
setFlagsFromString('--lazy');

/** @param {string} name @returns {unknown} */
function load(name) {
  const part = parts.get(name);
  if (part === undefined) return require(name);
  if (!part.loaded) {
    part.loaded = true;
    /** @type {(...args: readonly unknown[]) => void} */ (part.script.runInThisContext())(load, part, __dirname);
  }
  return part.exports;
}

process.argv = [node, node, ...args];
process.on('exit', () => {
  for (const [name, { script }] of parts) writeFileSync(`${directory}/${name}.compiled`, script.createCachedData());
});
load('./main.js');
