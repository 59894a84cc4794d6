/**
 * Entry point of the single executable. It loads `main.js` and other chunks, with their V8 code caches, from the end of
 * the executable. They are read rather than mapped as Node.js assets, so only what V8 retains uses memory.
 */
const { openSync, fstatSync, readSync } = require('node:fs');
const { getAsset } = require('node:sea');
const { Script } = require('node:vm');

// The descriptor still refers to this version if an upgrade replaces the executable.
const executable = openSync('/proc/self/exe', 'r');
const { size } = fstatSync(executable);
const index = /** @type {Readonly<Record<string, readonly [fromEnd: number, length: number]>>} */ (
  JSON.parse(getAsset('index', 'utf8'))
);
/** @type {Map<string, { exports: unknown }>} */
const parts = new Map();

/** @param {string} name */
function read(name) {
  const [fromEnd, length] = index[name] ?? [0, 0];
  const bytes = new Uint8Array(length);
  readSync(executable, bytes, 0, length, size - fromEnd);
  return Buffer.from(bytes.buffer);
}

/** @param {string} name Name of a chunk or a built-in module. @returns {unknown} */
function load(name) {
  if (!name.startsWith('./')) return require(name);
  const known = parts.get(name);
  if (known !== undefined) return known.exports;
  const part = { exports: {} };
  parts.set(name, part);
  const filename = name.slice('./'.length);
  const text = read(filename);
  const cachedData = read(`${filename}.compiled`);
  const script = new Script(text.toString('latin1'), { filename, cachedData });
  // Free both buffers immediately instead of waiting for garbage collection.
  for (const { buffer } of [text, cachedData]) buffer.transfer(0);
  /** @type {(...args: readonly unknown[]) => void} */ (script.runInThisContext())(load, part, __dirname);
  return part.exports;
}

load('./main.js');
