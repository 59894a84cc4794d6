import {
  chmodSync,
  copyFileSync,
  cpSync,
  createWriteStream,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { pipeline } from 'node:stream/promises';

import { releaseFileName } from '@xylem/service/executables';
import { ZipFile } from 'yazl';

import type { Program } from './bundle.ts';
import { concatenateFiles, wrapChunk } from './executable.ts';
import { thirdPartyNotices } from './notices.ts';
import { run } from './run.ts';

export const ARCHITECTURES = {
  'linux-x64': { deb: 'amd64', rpm: 'x86_64' },
  'linux-arm64': { deb: 'arm64', rpm: 'aarch64' },
} as const;

export interface ReleaseArtifacts {
  /** The repository's root. */
  readonly root: string;
  readonly version: string;
  /** Output directory for the packages. */
  readonly directory: string;
  /** The path of the Node.js whose licence accompanies the executables. */
  readonly node?: string;
}

/** Builds the .deb and .rpm packages, which install the executable, systemd units and system users. */
export function makeSystemPackages(
  release: ReleaseArtifacts,
  platform: keyof typeof ARCHITECTURES,
  executable: string,
): readonly string[] {
  const scratch = mkdtempSync(join(tmpdir(), 'xylem-packages-'));
  try {
    const files = join(scratch, 'files');
    layOut(release, files, executable);
    const rpm = makeRpm(release, ARCHITECTURES[platform].rpm, scratch, files);
    return [makeDeb(release, ARCHITECTURES[platform].deb, files), rpm];
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

function layOut({ root, node }: ReleaseArtifacts, files: string, executable: string): void {
  const units = join(files, 'usr/lib/systemd/system');
  for (const directory of [join(files, 'usr/bin'), join(files, 'usr/lib/sysusers.d'), join(files, 'etc/xylem'), units])
    mkdirSync(directory, { recursive: true, mode: 0o755 });
  copyFileSync(executable, join(files, 'usr/bin/xylem'));
  const systemd = join(root, 'deploy', 'systemd');
  for (const unit of globSync('*.{service,socket}', { cwd: systemd }))
    copyFileSync(join(systemd, unit), join(units, unit));
  copyFileSync(join(systemd, 'xylem.sysusers.conf'), join(files, 'usr/lib/sysusers.d/xylem.conf'));
  writeLicences(root, join(files, 'usr/share/doc/xylem'), node);
}

/** Writes Xylem's licence and the third-party notices into `directory`. */
export function writeLicences(root: string, directory: string, node?: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o755 });
  copyFileSync(join(root, 'LICENSE'), join(directory, 'LICENSE'));
  writeFileSync(join(directory, 'THIRD-PARTY-NOTICES'), thirdPartyNotices(root, node));
}

function makeRpm(
  { root, version, directory }: ReleaseArtifacts,
  architecture: string,
  scratch: string,
  files: string,
): string {
  const scripts = join(root, 'deploy', 'packages');
  // rpmbuild deletes the directory that it packages.
  const packed = join(scratch, 'packed');
  cpSync(files, packed, { recursive: true });
  const definitions = { _topdir: scratch, _rpmdir: scratch, release_version: version, scripts };
  const defined = Object.entries(definitions).flatMap(([name, value]) => ['--define', `${name} ${value}`]);
  const spec = join(scripts, 'xylem.spec');
  run(['rpmbuild', '-bb', '--quiet', '--target', architecture, '--buildroot', packed, ...defined, spec], 'rpm');
  const [made = ''] = globSync('**/*.rpm', { cwd: scratch });
  const file = join(directory, basename(made));
  copyFileSync(join(scratch, made), file);
  return file;
}

function makeDeb({ root, version, directory }: ReleaseArtifacts, architecture: string, files: string): string {
  const source = join(root, 'deploy', 'packages');
  const control = join(files, 'DEBIAN');
  mkdirSync(control, { mode: 0o755 });
  const text = readFileSync(join(source, 'control'), 'utf8');
  writeFileSync(join(control, 'control'), text.replace('@VERSION@', version).replace('@ARCHITECTURE@', architecture));
  for (const [script, name] of [
    ['after-install.sh', 'postinst'],
    ['before-remove.sh', 'prerm'],
  ] as const) {
    copyFileSync(join(source, script), join(control, name));
    chmodSync(join(control, name), 0o755);
  }
  const file = join(directory, `xylem_${version}_${architecture}.deb`);
  run(['dpkg-deb', '--root-owner-group', '-Zgzip', '-z6', '--build', files, file], 'dpkg');
  return file;
}

/** Builds the npm package, which runs with `npx <file>` on machines that have Node.js. */
export function makeNpmPackage(release: ReleaseArtifacts, program: Program): string {
  const { directory } = release;
  const scratch = mkdtempSync(join(tmpdir(), 'xylem-npm-'));
  try {
    writeNpmDirectory(release, program, scratch);
    return join(directory, run(['npm', 'pack', '--silent', '--pack-destination', directory], 'npm', scratch).trim());
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Writes the contents of the npm package into `directory`. */
export function writeNpmDirectory({ root, version }: ReleaseArtifacts, program: Program, directory: string): void {
  const { description, license, engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest;
  // npm only warns about `engines`. The script fails on too old a Node.js, and npm then restores the installed version.
  const scripts = { preinstall: 'node xylem.js --version' };
  const manifest = { name: 'xylem', version, description, license, engines, scripts, bin: 'xylem.js' };
  mkdirSync(join(directory, 'program'), { recursive: true });
  writeFileSync(join(directory, 'package.json'), JSON.stringify(manifest, undefined, 2));
  writeLicences(root, directory);
  const { bytes, index } = concatenateFiles(Array.from(program, ([name, text]) => ({ name, bytes: wrapChunk(text) })));
  writeFileSync(join(directory, 'program', 'chunks'), bytes);
  writeFileSync(join(directory, 'program', 'index.json'), JSON.stringify(index));
  copyFileSync(join(import.meta.dirname, 'start.cjs'), join(directory, 'program', 'start.cjs'));
  copyFileSync(join(import.meta.dirname, 'npm.cjs'), join(directory, 'xylem.js'));
}

/** Builds the archive for Windows, which has no built-in support for gzip files. Scoop installs from it. */
export async function makeWindowsArchive(
  { root, version, directory, node }: ReleaseArtifacts,
  executable: string,
): Promise<string> {
  const file = join(directory, releaseFileName(version, 'win-x64', '.zip'));
  const zip = new ZipFile();
  // A fixed local time gives the same archive in every time zone.
  const options = { mtime: new Date(2000, 0), forceDosTimestamp: true };
  zip.addBuffer(readFileSync(executable), 'xylem.exe', options);
  zip.addBuffer(readFileSync(join(root, 'LICENSE')), 'LICENSE', options);
  zip.addBuffer(Buffer.from(thirdPartyNotices(root, node)), 'THIRD-PARTY-NOTICES', options);
  zip.end();
  await pipeline(zip.outputStream, createWriteStream(file));
  return file;
}

interface Manifest {
  readonly description: string;
  readonly license: string;
  readonly engines: { readonly node: string };
}
