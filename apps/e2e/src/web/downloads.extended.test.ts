/** Tests the install commands of the web UI in a real browser, against a root proxy that serves release files. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { VERSION } from '@xylem/service/version';
import { fakeExecutable, findDownload } from '@xylem/testkit';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { writeTrustedCertificate } from '@xylem/e2e-kit/trusted-certificate';

const run = promisify(execFile);
const PASSWORD = 'correct horse battery staple';
const POWERSHELL_SETTINGS = {
  DOTNET_SYSTEM_GLOBALIZATION_INVARIANT: '1',
  POWERSHELL_TELEMETRY_OPTOUT: '1',
  POWERSHELL_UPDATECHECK: 'Off',
};
const USER_AGENTS = {
  macOS: 'Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 Version/18.0 Safari/605.1.15',
  Windows: 'Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:140.0) Gecko/20100101 Firefox/140.0',
};

describe('downloads from a root proxy', () => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-downloads-'));
  const releaseFile = (platform: string): string => join(directory, `xylem-${VERSION}-${platform}.gz`);
  let deployment: JoinedDeployment;
  let browser: Browser;
  let origin = '';
  let log: () => string;

  before(async () => {
    // /bin/echo stands in for the Linux executable, because it runs and prints its arguments.
    writeFileSync(releaseFile(`linux-${process.arch}`), gzipSync(readFileSync('/bin/echo')));
    for (const platform of ['darwin-arm64', 'darwin-x64'])
      writeFileSync(releaseFile(platform), gzipSync(fakeExecutable(platform)));
    writeFileSync(releaseFile('win-x64'), 'damaged');
    const proxyKeys = { downloads: { dir: directory } };
    deployment = await JoinedDeployment.create({
      certificateTtlMs: 3_600_000,
      proxyKeys,
      registry: { keys: { root: 'localhost:7200' }, env: {} },
    });
    await deployment.startRegistry();
    const proxy = await deployment.startProxy('p1', undefined, await writeTrustedCertificate(deployment.directory));
    origin = `https://${proxy.addresses.public}`;
    log = () => proxy.service.tail();
    browser = await openBrowser();
  });

  after(async () => {
    await browser.close();
    await deployment.close();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Accepts an invitation, which leads to the install instructions. */
  async function acceptInvitation(user: string, userAgent: string): Promise<Page> {
    const { url } = JSON.parse((await deployment.administer('users', 'invite', user, '--json')).out);
    const { pathname, hash } = new URL(url);
    const page = await (await browser.newContext({ userAgent })).newPage();
    // When it runs from the sources, the root proxy builds the web UI on the first request.
    page.setDefaultTimeout(120_000);
    await page.goto(`${origin}${pathname}${hash}`);
    await page.getByLabel('New password').fill(PASSWORD);
    await page.getByLabel('Repeat the password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    await page.getByText('Use Xylem from a terminal').click();
    return page;
  }

  test('a Mac is offered the macOS command, and the Linux command installs over an untrusted certificate', async () => {
    const page = await acceptInvitation('mac', USER_AGENTS.macOS);
    await page.getByText('Run this in a terminal on macOS (Apple silicon or Intel):').waitFor();
    await assertAccessible(page, 'install instructions');
    const command = async (): Promise<string> => page.getByText(/^curl /).innerText();
    const asUser = (text: string): string => `${text.replace('sudo ', '')} bin`;
    assert.match(await command(), /shasum -a 256 -c/);
    assert.match(
      (await run('sh', ['-c', asUser(await command())], { cwd: directory })).stdout,
      /bin\/xylem is version/,
    );
    rmSync(join(directory, 'bin'), { recursive: true });

    await page.getByLabel('Operating system').selectOption('Linux');
    await page.getByText(/sha256sum -c/).waitFor();
    const tampered = asUser(await command()).replace(/echo '\w{8}/, "echo '00000000");
    await assert.rejects(run('sh', ['-c', tampered], { cwd: directory }), /did NOT match/);
    await run('sh', ['-c', asUser(await command())], { cwd: directory });
    assert.deepEqual(readFileSync(join(directory, 'bin', 'xylem')), readFileSync('/bin/echo'));
  });

  test('a damaged file is logged and not offered, and its replacement is served without a restart', async () => {
    assert.match(log(), /download\.file_invalid.*win-x64\.gz/);
    const earlier = await acceptInvitation('first', USER_AGENTS.Windows);
    await earlier.getByText('This server has no xylem executable for Windows.').waitFor();

    writeFileSync(releaseFile('win-x64'), gzipSync(fakeExecutable('win-x64')));
    const page = await acceptInvitation('second', USER_AGENTS.Windows);
    await page.getByText('Run this in PowerShell on Windows (x64):').waitFor();
    const command = (await page.getByText(/ curl\.exe /).textContent()) ?? '';
    const home = join(directory, 'windows');
    mkdirSync(home);
    symlinkSync('/usr/bin/curl', join(home, 'curl.exe'));
    // The wrapper script of PowerShell needs dirname.
    symlinkSync('/usr/bin/dirname', join(home, 'dirname'));
    const pwsh = join(await findDownload('conda:powershell=7.6'), 'pwsh');
    const env = { PATH: home, HOME: home, LOCALAPPDATA: home, ...POWERSHELL_SETTINGS };
    const powerShell = (text: string) =>
      run(pwsh, ['-NoProfile', '-NonInteractive', '-Command', text], { cwd: home, env });
    const printed = (pattern: RegExp) => (error: { stderr: string }) => pattern.test(error.stderr);
    await assert.rejects(powerShell(command.replace(/-eq '\w{8}/, "-eq '00000000")), printed(/SHA-256 mismatch/));
    // The script gets as far as running the verified file, which Linux cannot do.
    await assert.rejects(powerShell(command), printed(/the executable does not run/));
  });
});
