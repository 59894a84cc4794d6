/** Runs the generated installers in real interpreters on Linux. Homebrew and Scoop themselves do not take part. */
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';

import { renderInstallScripts } from '@xylem/service/executables';
import { findDownload, requirePackages } from '@xylem/testkit';

import { publishFakeRelease } from '../testing/fake-release.ts';

/** Evaluates the formula for the system and CPU in the arguments, installs it into bin/, and runs its test. */
const FORMULA_RUNNER = `
require "fileutils"; require "json"; require "pathname"
class Formula
  include FileUtils
  FIELDS = {}
  class << self
    %i[desc homepage version license url sha256 depends_on].each { |name| define_method(name) { |value| FIELDS[name] = value } }
    %w[macos linux arm intel].each { |name| define_method("on_#{name}") { |&block| block.call if ARGV.include?(name) } }
    def test(&block) = define_method(:run_test, &block)
  end
  Bin = Class.new(Pathname) { def install(files) = files.each { |from, to| FileUtils.mv(from, self/to) } }
  def bin = Bin.new(File.expand_path("bin"))
  def version = FIELDS[:version]
  def shell_output(command) = IO.popen(command, &:read)
  def quiet_system(program, *args) = system(program.to_s, *args, out: File::NULL)
  def odie(message) = abort(message)
  def assert_equal(expected, actual) = FIELDS[:test] = [expected, actual]
end
module OS
  def self.mac? = ARGV.include?("macos")
end
load "../xylem.rb"
file = File.basename(Formula::FIELDS.fetch(:url))
system("curl", "-fsSO", Formula::FIELDS[:url], exception: true)
system("gunzip", file, exception: true)
FileUtils.mkdir("bin")
Xylem.new.install
Xylem.new.run_test
puts Formula::FIELDS.to_json
`;

/** Linux runs only files with the execute permission, which Windows does not have. */
const MAKE_EXECUTABLE = `function Rename-Item($LiteralPath, $NewName) {
  chmod +x $LiteralPath
  Microsoft.PowerShell.Management\\Rename-Item -LiteralPath $LiteralPath -NewName $NewName
}`;

/** Runs PowerShell commands in `directory`. An error is reported as its plain message. */
async function powerShell(directory: string, commands: string): Promise<string> {
  const pwsh = join(await findDownload('conda:powershell=7.6'), 'pwsh');
  const script = `${MAKE_EXECUTABLE}; try { ${commands} } catch { [Console]::Error.WriteLine($_.Exception.Message); exit 1 }`;
  const env = {
    PATH: `${directory}:/usr/bin:/bin`,
    HOME: directory,
    DOTNET_SYSTEM_GLOBALIZATION_INVARIANT: '1',
    POWERSHELL_TELEMETRY_OPTOUT: '1',
    POWERSHELL_UPDATECHECK: 'Off',
  };
  const args = ['-NoProfile', '-NonInteractive', '-Command', script];
  const { stdout } = await promisify(execFile)(pwsh, args, { cwd: directory, env }).catch(({ stderr }) => {
    throw new Error(stderr);
  });
  return stdout;
}

test('the Homebrew formula selects, installs and tests the file for each machine', async (t) => {
  await requirePackages('ruby');
  const { directory } = await publishFakeRelease(t);
  assert.equal(execFileSync('ruby', ['-wc', 'xylem.rb'], { cwd: directory, encoding: 'utf8' }), 'Syntax OK\n');
  const machines = {
    'darwin-arm64': ['macos', 'arm'],
    'darwin-x64': ['macos', 'intel'],
    'linux-arm64': ['linux', 'arm'],
    'linux-x64': ['linux', 'intel'],
  };
  for (const [platform, machine] of Object.entries(machines)) {
    const cwd = join(directory, platform);
    mkdirSync(cwd);
    const fields = JSON.parse((await promisify(execFile)('ruby', ['-e', FORMULA_RUNNER, ...machine], { cwd })).stdout);
    assert.equal(fields.sha256, hash('sha256', readFileSync(join(directory, `xylem-1.2.3-${platform}.gz`))));
    // The fake executable prints its platform instead of the version.
    assert.deepEqual(fields.test, ['1.2.3', platform]);
  }
  writeFileSync(join(directory, 'xylem-1.2.3-linux-x64.gz'), gzipSync('#!/bin/sh\nexit 127\n'));
  const cwd = join(directory, 'without-libatomic');
  mkdirSync(cwd);
  await assert.rejects(promisify(execFile)('ruby', ['-e', FORMULA_RUNNER, 'linux', 'intel'], { cwd }), {
    stderr: /^xylem does not start; .* install the package libatomic1 /,
  });
});

test('install.ps1 installs and upgrades, and keeps the executable if the download is wrong', async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  assert.match(readFileSync(join(directory, 'install.ps1'), 'utf8'), /^[\n -~]+$/, 'PowerShell 5.1 assumes ANSI');
  const bin = join(directory, 'Program Files [x]');
  const install = (from: string) => powerShell(directory, `./install.ps1 '${from}' 'Program Files [x]'`);
  for (const from of [`${url}/`, ''])
    assert.equal(await install(from), `${bin}/xylem.exe is version 1.2.3; to get started, run: xylem --help\n`);
  await assert.rejects(install(`${url}/other`), /cannot download http.*404/);
  writeFileSync(join(directory, 'xylem-1.2.3-win-x64.gz'), gzipSync('#!/bin/sh\necho something else\n'));
  await assert.rejects(install(url), /its SHA-256 differs; nothing was installed/);
  assert.deepEqual(readdirSync(bin), ['xylem.exe']);
  assert.equal(execFileSync(join(bin, 'xylem.exe'), { encoding: 'utf8' }), 'win-x64\n');
});

test("a root proxy's install.ps1 downloads with curl.exe, and rejects a file that does not run", async (t) => {
  const { directory, url } = await publishFakeRelease(t);
  symlinkSync('/usr/bin/curl', join(directory, 'curl.exe'));
  const install = (script: string, from = url): Promise<string> => {
    const [name, bytes] = ['xylem-1.2.3-win-x64.gz', gzipSync(script)];
    writeFileSync(join(directory, name), bytes);
    const file = { platform: 'win-x64', version: '1.2.3', file: { name, sha256: hash('sha256', bytes) } } as const;
    const scripts = renderInstallScripts([file], { acceptsAnyCertificate: true });
    writeFileSync(join(directory, 'install.ps1'), scripts['install.ps1']);
    return powerShell(directory, `& ([scriptblock]::Create((Get-Content -Raw install.ps1))) '${from}' bin`);
  };
  await assert.rejects(install('#!/bin/sh\nexit 3\n'), /does not run on this machine/);
  await assert.rejects(install('#!/bin/sh\n', `${url}/other`), /curl\.exe exited with status 22/);
  assert.deepEqual(readdirSync(join(directory, 'bin')), []);
  assert.match(await install('#!/bin/sh\necho 1.2.3\n'), /xylem\.exe is version 1\.2\.3/);
});

test('PowerShell reads the Scoop manifest, and finds its executable in the archive', async (t) => {
  const { directory } = await publishFakeRelease(t);
  const commands = `$manifest = Get-Content -Raw xylem.json | ConvertFrom-Json
    $source = $manifest.architecture.'64bit'
    Invoke-WebRequest $source.url -OutFile download.zip
    (Get-FileHash download.zip).Hash -eq $source.hash
    Expand-Archive download.zip app
    Get-Content (Join-Path app $manifest.bin)`;
  assert.equal(await powerShell(directory, commands), 'True\n#!/bin/sh\necho win-x64\n');
});
