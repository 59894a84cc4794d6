/**
 * `npm run package [-- <platform>...]` builds the release artifacts in dist/, for all platforms by default.
 * `--executable` builds only the executables, by default the one for this machine, which is what container images need.
 * `--downloads` builds only the compressed executables, which is what root proxies serve.
 * `--url <URL>` sets the address at which the release will be published, for the installers.
 * `--npm-directory` builds only the unpacked npm package, which is what an installation from a git URL needs.
 */
import { createHash } from 'node:crypto';
import {
  createReadStream,
  createWriteStream,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { parseArgs } from 'node:util';
import { createGzip } from 'node:zlib';

import { EXECUTABLE_PLATFORMS, releaseFileName } from '@xylem/service/executables';
import type { ExecutablePlatform } from '@xylem/service/executables';

import { detectHost } from './launcher/node-runtime.mjs';
import { bundleProgram, type Program } from './shipping/bundle.ts';
import { executableFileName, makeExecutable } from './shipping/executable.ts';
import { parseReleaseUrl, PLACEHOLDER_URL, writeInstallers } from './shipping/installers.ts';
import {
  makeNpmPackage,
  makeSystemPackages,
  makeWindowsArchive,
  writeLicences,
  writeNpmDirectory,
  type ReleaseArtifacts,
} from './shipping/packages.ts';

const root = dirname(import.meta.dirname);
/** Maximum size of each release artifact. */
const MAX_ARTIFACT_BYTES = 55_000_000;

function readRelease(): ReleaseArtifacts {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly version: string };
  return { root, version, directory: join(root, 'dist') };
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
      `${basename(file)} has no code cache and starts about half as fast, because this machine cannot run it; install qemu-user-static, and libc6 and libstdc++6 for that architecture`,
    );
  return file;
}

function printArtifacts(directory: string): void {
  for (const name of readdirSync(directory).sort()) {
    const megabytes = statSync(join(directory, name)).size / 1e6;
    console.log(`dist/${name.padEnd(32)} ${megabytes.toFixed(1).padStart(6)} MB`);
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
    },
  });
  const url = values.url === undefined ? undefined : parseReleaseUrl(values.url);
  const wanted = values.executable === true && positionals.length === 0 ? [detectHost().platform] : positionals;
  const platforms = EXECUTABLE_PLATFORMS.filter((platform) => wanted.length === 0 || wanted.includes(platform));
  const unknown = wanted.find((name) => !platforms.some((platform) => platform === name));
  if (unknown !== undefined)
    throw new Error(`Unsupported platform ${unknown}; choose from ${EXECUTABLE_PLATFORMS.join(', ')}.`);
  const release = readRelease();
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
  const files = [makeNpmPackage(release, program)];
  for (const platform of platforms) files.push(...(await buildPlatformArtifacts(release, platform, program)));
  const large = files.find((file) => statSync(file).size > MAX_ARTIFACT_BYTES);
  if (large !== undefined)
    throw new Error(`${basename(large)} exceeds the size limit stated in docs/operate/install.md.`);
  files.push(...writeInstallers(release, files, url));
  writeFileSync(join(release.directory, 'SHA256SUMS'), files.map(checksum).join(''));
  writeLicences(root, release.directory);
  printArtifacts(release.directory);
  if (url === undefined)
    console.log(`The Homebrew formula and the Scoop manifest point to ${PLACEHOLDER_URL}; set your own with --url.`);
}

await main().catch((error: unknown) => {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
});
