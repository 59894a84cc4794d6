import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';

import { publishFakeRelease } from '../testing/fake-release.ts';
import { REPOSITORY } from '../testing/fixture.ts';
import { parseImageName } from './image.ts';
import { parseReleaseUrl, writeInstallers } from './installers.ts';

const COMMON_TOOLS = ['chmod', 'curl', 'gunzip', 'gzip', 'mkdir', 'mktemp', 'mv', 'rm'];

/** Runs install.sh on a simulated machine. A Mac has `shasum` instead of `sha256sum`. */
async function install(directory: string, machine: string, ...args: readonly string[]): Promise<string> {
  const [system = '', cpu = '', hasArmCpu = '0'] = machine.split(' ');
  const bin = mkdtempSync(join(directory, 'path-'));
  for (const tool of [...COMMON_TOOLS, system === 'Darwin' ? 'shasum' : 'sha256sum']) {
    const path = ['/usr/bin', '/bin'].map((parent) => join(parent, tool)).find((each) => existsSync(each));
    symlinkSync(path ?? tool, join(bin, tool));
  }
  writeFileSync(join(bin, 'uname'), `#!/bin/sh\n[ "$1" = -s ] && echo ${system} || echo ${cpu}\n`, { mode: 0o755 });
  writeFileSync(join(bin, 'sysctl'), `#!/bin/sh\necho ${hasArmCpu}\n`, { mode: 0o755 });
  const options = { cwd: directory, env: { PATH: bin } };
  return (await promisify(execFile)('/bin/sh', ['install.sh', ...args], options)).stdout;
}

test('install.sh installs the executable for the machine, and creates the directory', async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  const machines = {
    'Linux x86_64': 'linux-x64',
    'Linux aarch64': 'linux-arm64',
    'Darwin arm64': 'darwin-arm64',
    'Darwin x86_64': 'darwin-x64',
    // Rosetta.
    'Darwin x86_64 1': 'darwin-arm64',
  };
  const bin = join(directory, 'new directory', 'bin');
  for (const [machine, platform] of Object.entries(machines)) {
    const output = await install(directory, machine, `${url}/`, 'new directory/bin');
    assert.equal(output, `${bin}/xylem is version 1.2.3; to get started, run: xylem --help\n`);
    assert.equal(execFileSync(join(bin, 'xylem'), { encoding: 'utf8' }), `${platform}\n`);
    assert.deepEqual(readdirSync(bin), ['xylem']);
  }
  assert.match(await install(directory, 'Linux x86_64', '', bin), /is version 1\.2\.3/, 'the URL has a default');
});

test('install.sh keeps the installed executable if the download is wrong or missing', async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  const bin = join(directory, 'bin');
  mkdirSync(bin);
  writeFileSync(join(bin, 'xylem'), 'previous');
  for (const platform of ['linux-x64', 'darwin-arm64'])
    writeFileSync(join(directory, `xylem-1.2.3-${platform}.gz`), gzipSync('#!/bin/sh\necho something else\n'));
  for (const machine of ['Linux x86_64', 'Darwin arm64'])
    await assert.rejects(install(directory, machine, url, bin), /its SHA-256 differs; nothing was installed/);
  await assert.rejects(install(directory, 'Linux x86_64', `${url}/other`, bin), /cannot download http/);
  await assert.rejects(install(directory, 'FreeBSD amd64', url, bin), /unsupported platform FreeBSD amd64/);
  await assert.rejects(install(directory, 'MINGW64_NT x86_64', url, bin), /run install\.ps1 in PowerShell/);
  const written = writeInstallers({ root: REPOSITORY, version: '1.2.3', directory }, []);
  assert.deepEqual(written, [join(directory, 'install.sh'), join(directory, 'install.ps1')]);
  await assert.rejects(install(directory, 'Darwin arm64', url, bin), /has no executable for darwin-arm64/);
  await assert.rejects(install(directory, 'Darwin arm64'), /missing release URL/);
  assert.deepEqual(readdirSync(bin), ['xylem']);
  assert.equal(readFileSync(join(bin, 'xylem'), 'utf8'), 'previous');
});

test('install.sh keeps the installed executable if the new one cannot start, and says why', async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  const [bin, file] = [join(directory, 'bin'), join(directory, 'xylem-1.2.3-linux-x64.gz')];
  mkdirSync(bin);
  writeFileSync(join(bin, 'xylem'), 'previous');
  for (const [error, expected] of [
    ['libatomic.so.1: cannot open shared object file', /cannot load libatomic\.so\.1; install the package libatomic1 /],
    ['version GLIBC_2.28 not found', /machine \(version GLIBC_2\.28 not found\); it requires glibc 2\.28 or newer/],
  ] as const) {
    writeFileSync(file, gzipSync(`#!/bin/sh\necho ${error} >&2; exit 127\n`));
    writeInstallers({ root: REPOSITORY, version: '1.2.3', directory }, [file]);
    await assert.rejects(install(directory, 'Linux x86_64', url, bin), { stderr: expected });
    assert.deepEqual(readdirSync(bin), ['xylem']);
    assert.equal(readFileSync(join(bin, 'xylem'), 'utf8'), 'previous');
  }
});

test('the Scoop manifest names the published archive and its hash', async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  const manifest = JSON.parse(readFileSync(join(directory, 'xylem.json'), 'utf8'));
  const source = manifest.architecture['64bit'];
  assert.equal(source.url, `${url}/1.2.3/xylem-1.2.3-win-x64.zip`);
  const archive = Buffer.from(await (await fetch(source.url)).arrayBuffer());
  assert.deepEqual([manifest.version, source.hash], ['1.2.3', hash('sha256', archive)]);
  assert.ok(archive.includes(manifest.bin));
});

test('a release URL cannot contain anything that a script would interpret', () => {
  assert.equal(parseReleaseUrl('https://example.com:8443/a-b/xylem/'), 'https://example.com:8443/a-b/xylem');
  const paths = ["it's", '"', '#{x}', '$x', '`x`', 'a b', '?x=1', 'a\n'].map((path) => `https://example.com/${path}`);
  for (const url of ['', 'example.com', 'ftp://example.com', 'https://user:secret@example.com', ...paths])
    assert.throws(() => parseReleaseUrl(url), /Invalid release URL/, url);
});

test('an image name must include its registry, and no tag', () => {
  assert.equal(parseImageName('ghcr.io/Some-Owner/Xylem'), 'ghcr.io/some-owner/xylem');
  for (const name of ['xylem', 'xylem/xylem', 'ghcr.io', 'ghcr.io/a:1', 'ghcr.io/a b'])
    assert.throws(() => parseImageName(name), /Invalid image name/, name);
});
