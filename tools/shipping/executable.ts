import {
  appendFileSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { ownExecutablePlatform } from '@xylem/service/executables';
import type { ExecutablePlatform } from '@xylem/service/executables';

import { fetchNode, detectHost } from '../launcher/node-runtime.mjs';
import { PINNED_NODE } from '../launcher/pinned.mjs';
import { bundleProgram } from './bundle.ts';
import type { Program } from './bundle.ts';
import { signAdHoc } from './mach-o.ts';
import { thirdPartyNotices } from './notices.ts';
import { removeAuthenticodeSignature, updatePeChecksum } from './portable-executable.ts';
import { run } from './run.ts';

const REPOSITORY = join(import.meta.dirname, '..', '..');
/** Emulators from Debian's qemu-user-static, used to run Node.js for another platform. */
const EMULATORS: Readonly<Partial<Record<ExecutablePlatform, string>>> = {
  'linux-x64': 'qemu-x86_64-static',
  'linux-arm64': 'qemu-aarch64-static',
};

/** Returns the name of a platform's executable in dist/. */
export function executableFileName(platform: ExecutablePlatform): string {
  return `xylem-${platform}${platform === 'win-x64' ? '.exe' : ''}`;
}

/** Returns the path of the pinned Node.js for `platform`. It is downloaded and verified unless it is cached. */
export async function fetchPinnedNode(platform: ExecutablePlatform): Promise<string> {
  const pinned = PINNED_NODE.get(platform);
  if (pinned === undefined) throw new Error(`no Node is pinned for ${platform}`);
  return (await fetchNode(pinned, { ...detectHost(), platform }, () => undefined)).executable;
}

/** Embeds `program` in the pinned Node.js. Returns whether it includes a code cache, which halves startup time. */
export async function makeExecutable(program: Program, platform: ExecutablePlatform, file: string): Promise<boolean> {
  // Node.js has one licence text for all platforms.
  const notices = thirdPartyNotices(REPOSITORY, await fetchPinnedNode('linux-x64'));
  // The embedded data has the format of the Node.js that writes it, and the machine's own may be a later major version.
  const builder = await fetchPinnedNode(ownExecutablePlatform() ?? 'linux-x64');
  return embedProgram(program, { platform, node: await fetchPinnedNode(platform), builder, notices }, file);
}

interface Embedding {
  readonly platform: ExecutablePlatform;
  /** The Node.js to embed the program in. */
  readonly node: string;
  /** A Node.js of the same major version that runs on this machine. */
  readonly builder: string;
  readonly notices: string;
}

function embedProgram(program: Program, embedding: Embedding, file: string): boolean {
  const { platform, node, notices } = embedding;
  const directory = mkdtempSync(join(tmpdir(), 'xylem-executable-'));
  try {
    const parts = join(directory, 'parts');
    mkdirSync(parts);
    for (const [name, text] of program) writeFileSync(join(parts, name), wrapChunk(text));
    const isCompiled = compile(platform, node, parts);
    const files = readdirSync(parts).map((name) => ({ name, bytes: readFileSync(join(parts, name)) }));
    const { bytes, index } = concatenateFiles(files);
    // Only Linux can both run a file with appended data and keep reading it after an upgrade has replaced it.
    const isAppended = platform.startsWith('linux-');
    const executable = buildSea(embedding, directory, {
      index: JSON.stringify(index),
      LICENSE: readFileSync(join(REPOSITORY, 'LICENSE')),
      'THIRD-PARTY-NOTICES': notices,
      ...(isAppended ? {} : { chunks: bytes }),
    });
    if (isAppended) appendFileSync(executable, bytes);
    // Linux maps 15 MB more of a file written in a single call, as Node.js does. A copy matches what users install.
    copyFileSync(executable, file);
    return isCompiled;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Writes a copy of Node.js that runs start.cjs, repairs the signature or checksum that this breaks, and returns its path. */
function buildSea(
  { platform, node, builder }: Embedding,
  directory: string,
  contents: Readonly<Record<string, string | Buffer>>,
): string {
  for (const [name, content] of Object.entries(contents)) writeFileSync(join(directory, name), content);
  // Relative paths keep the directories of the build machine out of the executable.
  copyFileSync(join(import.meta.dirname, 'start.cjs'), join(directory, 'start.cjs'));
  const [original, file] = [readFileSync(node), join(directory, 'xylem')];
  const unsigned = platform === 'win-x64' ? removeAuthenticodeSignature(original) : original;
  writeFileSync(join(directory, 'node'), unsigned, { mode: 0o755 });
  const assets = Object.fromEntries(Object.keys(contents).map((name) => [name, name]));
  const config = { main: 'start.cjs', executable: 'node', output: file, disableExperimentalSEAWarning: true, assets };
  writeFileSync(join(directory, 'config.json'), JSON.stringify(config));
  run([builder, '--build-sea', 'config.json'], 'nodejs', directory);
  if (platform.startsWith('darwin-')) writeFileSync(file, signAdHoc(readFileSync(file), 'xylem'));
  if (platform === 'win-x64') {
    const image = readFileSync(file);
    updatePeChecksum(image);
    writeFileSync(file, image);
  }
  return file;
}

/** Reports whether the running Node.js can become an executable. A distribution's build is often a shared library. */
export function canEmbedOwnNode(): boolean {
  const required = { single_executable_application: true, node_use_lief: true, node_shared: false };
  return Object.entries(required).every(([name, value]) => Reflect.get(process.config.variables, name) === value);
}

/** Builds an executable for tests, from the running Node.js if possible. It is deleted when this process exits. */
export async function temporaryExecutable(root: string): Promise<string> {
  const platform = ownExecutablePlatform();
  if (platform === undefined) throw new Error(`cannot build an executable for ${process.platform}-${process.arch}`);
  const directory = mkdtempSync(join(tmpdir(), 'xylem-shipped-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  const file = join(directory, 'xylem');
  const node = canEmbedOwnNode() ? process.execPath : await fetchPinnedNode(platform);
  const embedding = { platform, node, builder: node, notices: thirdPartyNotices(REPOSITORY) };
  const isCompiled = embedProgram(await bundleProgram(root), embedding, file);
  if (!isCompiled) throw new Error('cannot build the code cache because xylem --help fails');
  return file;
}

/** Returns a chunk as the function expression that start.cjs expects. */
export function wrapChunk(text: string): Buffer {
  return Buffer.from(`(function (require, module, __dirname) {${text}\n})`);
}

/** Concatenates files and returns the data with each file's offset from the end. */
export function concatenateFiles(files: readonly { readonly name: string; readonly bytes: Buffer }[]): {
  readonly bytes: Buffer;
  readonly index: Readonly<Record<string, [number, number]>>;
} {
  const bytes = Buffer.concat(files.map((file) => file.bytes));
  let fromEnd = bytes.length;
  const index: Record<string, [number, number]> = {};
  for (const file of files) {
    index[file.name] = [fromEnd, file.bytes.length];
    fromEnd -= file.bytes.length;
  }
  return { bytes, index };
}

/**
 * Builds the code cache and returns whether that succeeded. Running `--help` loads all commands. A code cache is valid
 * only for the Node.js build that wrote it, so a platform that this machine cannot run gets none.
 */
function compile(platform: ExecutablePlatform, node: string, parts: string): boolean {
  const emulator = EMULATORS[platform];
  const command = platform === ownExecutablePlatform() ? [node] : emulator === undefined ? undefined : [emulator, node];
  if (command === undefined) return false;
  try {
    // The cache depends on V8's random seed, which does not affect whether V8 accepts it.
    run([...command, '--random-seed=1', join(import.meta.dirname, 'compile.cjs'), parts, '--help']);
    return true;
  } catch {
    return false;
  }
}
