/**
 * Entry point of the single executable. It loads `main.js` and other chunks, with their V8 code caches if there are any.
 * On Linux they are read from the end of the executable, so only what V8 retains uses memory. On macOS and Windows they
 * are in an asset, which the operating system maps with the executable. The npm package has them in one file.
 */
const { closeSync, fstatSync, mkdirSync, openSync, readFileSync, readSync, writeFileSync } = require('node:fs');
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
const compileWithUserCache = isSea() && !('main.js.compiled' in index) ? openUserCache() : undefined;

/**
 * A code cache is valid only on the platform that wrote it, so an executable that was built on another one has none. Each
 * frequent command then keeps its own in the user's cache directory. Root does not, because sudo may keep the user's HOME.
 */
function openUserCache() {
  const command =
    process.argv.slice(2).find((word, at, words) => !word.startsWith('-') && !/^--[^=]*$/.test(words[at - 1] ?? '')) ??
    '';
  const isFrequent = /^(?:ssh|scp|ssh-prepare|connect|ls|kubernetes-credential)$/.test(command);
  const base = process.env[process.platform === 'win32' ? 'LOCALAPPDATA' : 'HOME'];
  if (!isFrequent || !base || process.getuid?.() === 0) return undefined;
  const caches = process.platform === 'win32' ? '.' : process.platform === 'darwin' ? 'Library/Caches' : '.cache';
  const directory = `${base}/${caches}/xylem/code`;
  const path = `${directory}/${command}`;
  const [{ serialize, deserialize }, { crc32 }] = [require('node:v8'), require('node:zlib')];
  /** @type {Map<string, { checksum: number, data: Buffer }>} */
  let entries = new Map();
  try {
    const descriptor = openSync(path, 'r');
    if (fstatSync(descriptor).uid === (process.getuid?.() ?? 0))
      entries = new Map(/** @type {typeof entries} */ (deserialize(readFileSync(descriptor))));
    closeSync(descriptor);
  } catch {
    // A missing or damaged cache is written again.
  }
  /** @type {Map<string, { script: Script, source: number }>} */
  const missed = new Map();
  process.once('exit', () => {
    if (missed.size === 0) return;
    for (const [name, { script, source }] of missed) {
      const data = script.createCachedData();
      entries.set(name, { checksum: crc32(data, source), data });
    }
    try {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      writeFileSync(path, serialize([...entries].filter(([name]) => name in index)), { mode: 0o600 });
    } catch {
      // The command works without a cache.
    }
  });
  /** @param {string} filename @param {Buffer} text */
  return (filename, text) => {
    const [source, entry] = [crc32(text), entries.get(filename)];
    // V8 compares only the length of the source, and trusts the bytes of the cache.
    const isValid = entry?.data instanceof Buffer && entry.checksum === crc32(entry.data, source);
    const script = new Script(text.toString('latin1'), isValid ? { filename, cachedData: entry.data } : { filename });
    if (script.cachedDataRejected !== false) missed.set(filename, { script, source });
    return script;
  };
}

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
  const script =
    compileWithUserCache?.(filename, text) ??
    new Script(text.toString('latin1'), cachedData.length > 0 ? { filename, cachedData } : { filename });
  // Free both buffers immediately instead of waiting for garbage collection.
  for (const { buffer } of [text, cachedData]) buffer.transfer(0);
  /** @type {(...args: readonly unknown[]) => void} */ (script.runInThisContext())(load, part, __dirname);
  return part.exports;
}

load('./main.js');
