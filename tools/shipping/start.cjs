/**
 * Entry point of the single executable. It loads `main.js` and other chunks, with their V8 code caches if there are any.
 * On Linux they are read from the end of the executable, so only what V8 retains uses memory. On macOS and Windows they
 * are in an asset, which the operating system maps with the executable. The npm package has them in one file.
 */
const { openSync, fstatSync, readFileSync, readSync } = require('node:fs');
const { getAsset, getAssetKeys, getRawAsset, isSea } = require('node:sea');
const { Script } = require('node:vm');

/** @typedef {(target: Uint8Array, fromEnd: number) => void} Reader Fills `target` with stored bytes. */

const file = isSea() ? '/proc/self/exe' : `${__dirname}/chunks`;
const fill = isSea() && getAssetKeys().includes('chunks') ? openAsset() : openFile();
const index = /** @type {Readonly<Record<string, readonly [fromEnd: number, length: number]>>} */ (
  JSON.parse(isSea() ? getAsset('index', 'utf8') : readFileSync(`${__dirname}/index.json`, 'utf8'))
);
/** @type {Map<string, { exports: unknown }>} */
const parts = new Map();

/** @returns {Reader} */
function openAsset() {
  const asset = new Uint8Array(getRawAsset('chunks'));
  return (target, fromEnd) => target.set(asset.subarray(asset.length - fromEnd).subarray(0, target.length));
}

/** @returns {Reader} */
function openFile() {
  // The descriptor still refers to this version if an upgrade replaces the file, and works when no others are left.
  const descriptor = openSync(file, 'r');
  const { size } = fstatSync(descriptor);
  return (target, fromEnd) => void readSync(descriptor, target, 0, target.length, size - fromEnd);
}

/** @param {string} name */
function read(name) {
  const [fromEnd, length] = index[name] ?? [0, 0];
  const bytes = new Uint8Array(length);
  fill(bytes, fromEnd);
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
  const script = new Script(text.toString('latin1'), cachedData.length > 0 ? { filename, cachedData } : { filename });
  // Free both buffers immediately instead of waiting for garbage collection.
  for (const { buffer } of [text, cachedData]) buffer.transfer(0);
  /** @type {(...args: readonly unknown[]) => void} */ (script.runInThisContext())(load, part, __dirname);
  return part.exports;
}

load('./main.js');
