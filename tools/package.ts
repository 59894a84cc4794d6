/**
 * `npm run package [-- <platform>...]` builds the release artifacts in dist/, for all platforms by default.
 * `--executable` builds only the executables, by default the one for this machine, which is what container images need.
 * `--downloads` builds only the compressed executables, which is what root proxies serve.
 * `--url <URL>` sets the address at which the release will be published, for the installers.
 * `--image <name> --source <repository URL>` adds the container image, the charts and the provenance.
 * `--output <directory>` writes to a new directory instead of dist/.
 * `--npm-directory` builds only the unpacked npm package, which is what an installation from a git URL needs.
 */
import { createHash } from 'node:crypto';
import {
  createReadStream,
  createWriteStream,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { parseArgs } from 'node:util';
import { createGzip } from 'node:zlib';

import { EXECUTABLE_PLATFORMS, releaseFileName } from '@xylem/service/executables';
import type { ExecutablePlatform } from '@xylem/service/executables';

import { detectHost } from './launcher/node-runtime.mjs';
import { bundleProgram, type Program } from './shipping/bundle.ts';
import { makeDiscoveryPackage } from './shipping/discovery-package.ts';
import { executableFileName, fetchPinnedNode, makeExecutable } from './shipping/executable.ts';
import { fetchLibraries, makeCharts, makeImage, parseImageName, type ImageOptions } from './shipping/image.ts';
import { parseReleaseUrl, PLACEHOLDER_URL, writeInstallers } from './shipping/installers.ts';
import {
  makeNpmPackage,
  makeSystemPackages,
  makeWindowsArchive,
  writeLicences,
  writeNpmDirectory,
  type ReleaseArtifacts,
} from './shipping/packages.ts';
import { writeProvenance, writeSbom } from './shipping/provenance.ts';
import { run } from './shipping/run.ts';

const root = dirname(import.meta.dirname);
/** Maximum size of each release artifact. */
const MAX_ARTIFACT_BYTES = 65_000_000;

function readRelease(output = join(root, 'dist')): ReleaseArtifacts {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly version: string };
  return { root, version, directory: resolve(output) };
}

async function buildPlatformArtifacts(
  release: ReleaseArtifacts,
  platform: ExecutablePlatform,
  program: Program,
): Promise<readonly string[]> {
  const executable = await buildExecutable(release, platform, program);
  const compressed = await compressExecutable(release, platform, executable);
  if (platform === 'linux-x64' || platform === 'linux-arm64')
    return [compressed, ...makeSystemPackages(release, platform, executable)];
  return platform === 'win-x64' ? [compressed, await makeWindowsArchive(release, executable)] : [compressed];
}

async function compressExecutable(
  release: ReleaseArtifacts,
  platform: ExecutablePlatform,
  executable: string,
): Promise<string> {
  const file = join(release.directory, releaseFileName(release.version, platform, '.gz'));
  await pipeline(createReadStream(executable), createGzip(), createWriteStream(file));
  return file;
}

async function buildExecutable(
  { directory }: ReleaseArtifacts,
  platform: ExecutablePlatform,
  program: Program,
): Promise<string> {
  const file = join(directory, executableFileName(platform));
  const isCompiled = await makeExecutable(program, platform, file);
  if (!isCompiled && platform.startsWith('linux-'))
    console.log(
      `${basename(file)} has no code cache and starts about half as fast, because this machine cannot run it; install qemu-user-static, and libatomic1, libc6 and libstdc++6 for that architecture`,
    );
  return file;
}

function printArtifacts(directory: string): void {
  for (const name of readdirSync(directory).sort()) {
    const megabytes = statSync(join(directory, name)).size / 1e6;
    console.log(`${basename(directory)}/${name.padEnd(32)} ${megabytes.toFixed(1).padStart(6)} MB`);
  }
}

function checksum(file: string): string {
  return `${createHash('sha256').update(readFileSync(file)).digest('hex')}  ${basename(file)}\n`;
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      executable: { type: 'boolean' },
      downloads: { type: 'boolean' },
      'npm-directory': { type: 'boolean' },
      url: { type: 'string' },
      image: { type: 'string' },
      source: { type: 'string' },
      output: { type: 'string' },
    },
  });
  const url = values.url === undefined ? undefined : parseReleaseUrl(values.url);
  const wanted = values.executable === true && positionals.length === 0 ? [detectHost().platform] : positionals;
  const platforms = EXECUTABLE_PLATFORMS.filter((platform) => wanted.length === 0 || wanted.includes(platform));
  const unknown = wanted.find((name) => !platforms.some((platform) => platform === name));
  if (unknown !== undefined)
    throw new Error(`Unsupported platform ${unknown}; choose from ${EXECUTABLE_PLATFORMS.join(', ')}.`);
  const image = values.image === undefined ? undefined : planImage(values.image, values.source, platforms);
  const release = readRelease(values.output);
  if (values.output !== undefined && existsSync(release.directory))
    throw new Error(`${release.directory} already exists; give --output a new directory.`);
  rmSync(release.directory, { recursive: true, force: true });
  mkdirSync(release.directory);
  const program = await bundleProgram(root);
  if (values['npm-directory'] === true) return writeNpmDirectory(release, program, join(release.directory, 'npm'));
  if (values.executable === true) {
    for (const platform of platforms) await buildExecutable(release, platform, program);
    return printArtifacts(release.directory);
  }
  if (values.downloads === true) {
    for (const platform of platforms) {
      const executable = await buildExecutable(release, platform, program);
      await compressExecutable(release, platform, executable);
      rmSync(executable);
    }
    return printArtifacts(release.directory);
  }
  await buildRelease({ ...release, node: await fetchPinnedNode('linux-x64') }, program, { platforms, url, image });
}

function planImage(name: string, source: string | undefined, wanted: readonly ExecutablePlatform[]): ImageOptions {
  if (source === undefined || !URL.canParse(source))
    throw new Error('--image requires --source with the URL of the git repository, such as https://example.com/xylem.');
  const platforms = wanted.filter((platform) => platform === 'linux-x64' || platform === 'linux-arm64');
  if (platforms.length === 0) throw new Error('--image requires the platform linux-x64 or linux-arm64.');
  const commit = run(['git', 'rev-parse', 'HEAD'], 'git', root).trim();
  const scratch = mkdtempSync(join(tmpdir(), 'xylem-image-'));
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
  return { name: parseImageName(name), source, commit, platforms, scratch };
}

interface ReleaseOptions {
  readonly platforms: readonly ExecutablePlatform[];
  readonly url: string | undefined;
  readonly image: ImageOptions | undefined;
}

async function buildRelease(
  release: ReleaseArtifacts,
  program: Program,
  { platforms, url, image }: ReleaseOptions,
): Promise<void> {
  // The archives record this time instead of the current one.
  if (existsSync(join(root, '.git')))
    process.env['SOURCE_DATE_EPOCH'] ??= run(['git', 'log', '-1', '--format=%ct'], 'git', root).trim();
  const libraries = image === undefined ? [] : fetchLibraries(image);
  // With the image's libraries, qemu can run Node.js for ARM to build its code cache.
  if (image !== undefined && process.arch !== 'arm64')
    process.env['QEMU_LD_PREFIX'] = join(image.scratch, 'linux-arm64');
  const files = [makeNpmPackage(release, program)];
  for (const platform of platforms) files.push(...(await buildPlatformArtifacts(release, platform, program)));
  const large = files.find((file) => statSync(file).size > MAX_ARTIFACT_BYTES);
  if (large !== undefined)
    throw new Error(`${basename(large)} exceeds the size limit stated in docs/operate/install.md.`);
  files.push(
    ...writeInstallers(release, files, url),
    writeSbom(release, libraries),
    await makeDiscoveryPackage(release),
  );
  writeLicences(root, release.directory, release.node);
  files.push(join(release.directory, 'LICENSE'), join(release.directory, 'THIRD-PARTY-NOTICES'));
  if (image !== undefined) {
    files.push(...makeImage(release, image), ...makeCharts(release, image));
    files.push(writeProvenance(release, files, image, process.argv.slice(2)));
  }
  writeFileSync(join(release.directory, 'SHA256SUMS'), files.map(checksum).join(''));
  printArtifacts(release.directory);
  if (url === undefined)
    console.log(`The Homebrew formula and the Scoop manifest point to ${PLACEHOLDER_URL}; set your own with --url.`);
}

await main().catch((error: unknown) => {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
});
