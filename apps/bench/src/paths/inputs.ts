/** Generates the benchmark's files from a seed, and compares copies with them. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

export const SEED = 1;
export const MB = 1_000_000;
const WORDS = [
  'GET',
  'error',
  '/var/lib/app',
  'größe',
  'took',
  '"id":',
  '\u001b[32mok\u001b[0m',
  'retry',
  '→',
  '0x7f3a',
];

/** Returns incompressible bytes that depend only on the seed and the name. */
function generateBytes(name: string, outputLength: number): Buffer {
  return hash('shake128', `${SEED} ${name}`, { outputEncoding: 'buffer', outputLength });
}

export function writeBytes(path: string, bytes: number, name = String(bytes)): string {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, generateBytes(name, bytes));
  return path;
}

/** Writes the files `file-0`, `file-1`… of one size. */
export function writeFlatFolder(folder: string, files: number, bytes: number): string {
  for (let index = 0; index < files; index += 1) writeBytes(join(folder, `file-${index}`), bytes, `flat ${index}`);
  return folder;
}

/** Writes files of 1 byte to 1 MB, most of them small, up to three folders deep. */
export function writeMixedFolder(folder: string, files: number): string {
  for (let index = 0; index < files; index += 1) {
    const [size = 0, depth = 0, ...places] = generateBytes(`place ${index}`, 5);
    const folders = places.slice(0, depth % 4).map((place) => `part ${place % 3}`);
    writeBytes(join(folder, ...folders, `é-${index}.bin`), Math.round(MB ** (size / 255)), `mixed ${index}`);
  }
  return folder;
}

export const LAST_LINE = 'the last line';

/** Writes numbered lines of varied length, with colours and characters beyond ASCII, followed by `LAST_LINE`. */
export function writeLines(path: string, bytes: number): string {
  const random = generateBytes('lines', bytes);
  const lines: string[] = [];
  for (let [offset, written] = [0, 0]; written < bytes; offset += 6) {
    const words = [...random.subarray(offset + 1, offset + 2 + (random.readUInt8(offset) % 5))];
    const line = `line ${lines.length} ${words.map((word) => WORDS[word % WORDS.length]).join(' ')}\n`;
    lines.push(line);
    written += Buffer.byteLength(line);
  }
  writeFileSync(path, `${lines.join('')}${LAST_LINE}\n`);
  return path;
}

export function assertSameFile(copy: string, original: string): void {
  assert.ok(readFileSync(copy).equals(readFileSync(original)), `${copy} differs from ${original}`);
}

/** Ignores the carriage returns that a terminal adds, and the colours that playback removes. */
export function assertSameText(copy: string, original: string): void {
  const read = (path: string): string => readFileSync(path, 'latin1').replaceAll(/\r|\u001b\[\d+m/g, '');
  assert.ok(read(copy).includes(read(original)), `${copy} lacks text of ${original}`);
}

export function assertSameFolder(copy: string, original: string): void {
  assert.deepEqual(listFiles(copy), listFiles(original));
  for (const name of listFiles(original)) assertSameFile(join(copy, name), join(original, name));
}

export function listFiles(folder: string): readonly string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(folder, join(parentPath, name)))
    .toSorted();
}
