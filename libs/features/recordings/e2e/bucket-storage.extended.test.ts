/** Tests that audit events and recordings outlive a root proxy and its disk, with SeaweedFS as the bucket. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { SSH_PORT } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { startSeaweedFs } from '@xylem/testkit/seaweedfs';
import type { SshdProcess } from '@xylem/testkit';
import type { SeaweedFs } from '@xylem/testkit/seaweedfs';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage, openScreen } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';

/** An sshd that does not run as root accepts only its own user. */
const ME = userInfo().username;
const POLICY = `admins: [tester]
rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'], logins: [${ME}] }
  - { name: watched, record: [everyone], leaves: ['*'], nodes: [vault] }
`;

describe('a bucket in SeaweedFS', () => {
  let seaweed: SeaweedFs;
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let browser: Browser | undefined;
  let page: Page;
  let proxy: JoinedProxy;

  before(async () => {
    [seaweed, sshd] = await Promise.all([startSeaweedFs(), startSshd()]);
    const keys = { storage: { ...seaweed.storage, prefix: 'prod', uploadIntervalMs: 200 } };
    const options = { certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true };
    deployment = await JoinedDeployment.create({ ...options, registry: { keys, env: {} }, proxyKeys: keys });
    await deployment.startRegistry();
    proxy = await deployment.startProxy('p1');
    await deployment.joinAgent('berlin', 'a1', proxy.addresses.public);
    const nodes = [{ name: 'vault', port: SSH_PORT, address: sshd.address }];
    await deployment.startAgent('berlin', 'a1', proxy.addresses.public, { nodes });
    const claimed = () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[0];
    await deployment.recorder.until('the agent is connected', claimed, LONG_WAIT_MS);
    const config = join(deployment.userDir, 'client.yaml');
    const authority = await deployment.xylem(['--config', config, 'ssh-authority', 'vault.berlin']);
    writeFileSync(join(sshd.directory, 'authorities'), authority.out);
    browser = await openBrowser();
    page = await openPage(browser, []);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    await Promise.all([sshd.dispose(), seaweed.dispose()]);
  });

  const xylem = (...args: readonly string[]) =>
    deployment.xylem([...args, '--root', proxy.addresses.public, '--identity-dir', deployment.userDir]);

  async function signIn(): Promise<void> {
    await page.goto(`http://${proxy.addresses.public}`);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'Activity' }).waitFor();
  }

  async function archiveContains(text: string): Promise<boolean> {
    const objects = await seaweed.bucket.list('prod/', 10_000);
    const segments = objects.filter(({ key }) => key.endsWith('.gz'));
    const contents = await Promise.all(
      segments.map(async ({ key }) => gunzipSync((await seaweed.bucket.get(key)) ?? '')),
    );
    return contents.some((content) => content.includes(text));
  }

  test('shells are recorded while the bucket hangs, and doctor reports it until the upload succeeds', async () => {
    await signIn();
    seaweed.pause();
    try {
      await openShell('echo opened the vault $((6*7)); exit');
      await page.getByText('The shell has ended.').waitFor();
      await eventually(
        'doctor reports the bucket',
        async () => /storage: root proxy p1: .*timed out/.test((await xylem('doctor')).out),
        LONG_WAIT,
      );
      assert.match(await (await fetch(`http://${proxy.addresses.ops}/metrics`)).text(), /^xylem_storage_healthy 0$/m);
      const { out, err } = await xylem('audit', '--search', 'connected to vault');
      assert.match(out, /tester connected to vault\.berlin:22/);
      assert.match(err, /events may be missing: cannot list bucket/);
    } finally {
      seaweed.resume();
    }
    await eventually('doctor is content', async () => !(await xylem('doctor')).out.includes('storage:'), LONG_WAIT);
  });

  test('a root proxy is deleted with its disk in the middle of a session', async () => {
    await openShell('echo never finished $((7*8))');
    await eventually('the open shell is uploaded', () => archiveContains('never finished 56'), LONG_WAIT);
    const lines = readFileSync(join(deployment.directory, 'p1.audit'), 'utf8').trimEnd().split('\n');
    await eventually('the audit log is uploaded', () => archiveContains(lines.at(-1) ?? ''), LONG_WAIT);
    const dials = async () => {
      const { out } = await xylem('audit', '--since', '1h', '--user', 'tester', '--search', 'dial.allowed', '--json');
      return (JSON.parse(out) as readonly { instance: string; subject: string }[]).map(
        (line) => `${line.instance} ${line.subject}`,
      );
    };
    assert.deepEqual(await dials(), ['p1 vault.berlin:22', 'p1 vault.berlin:22']);
    proxy.service.kill('SIGKILL');
    await proxy.service.exited;
    for (const name of ['p1', 'p1.audit', '.p1.audit.upload'])
      rmSync(join(deployment.directory, name), { recursive: true });
    proxy = await deployment.startProxy('p2');
    assert.deepEqual(await dials(), ['p1 vault.berlin:22', 'p1 vault.berlin:22']);
    assert.match((await xylem('audit', '--csv')).out, /^time,.*"p1","dial\.allowed","user\/tester"/s);
    // Nobody can tell that p1 had uploaded everything, so searches warn until it is revoked.
    const searchOld = async (): Promise<string> => (await xylem('audit', '--until', '1d')).err;
    await eventually(searchOld, /root proxy p1 has no connection to a registry/, LONG_WAIT);
    assert.equal((await xylem('identities', 'revoke', 'proxy/p1')).status, 0);
    await eventually(searchOld, /^no matching audit events\n$/);
  });

  test('its recordings are found and play in the web UI', async () => {
    await signIn();
    for (const output of ['opened the vault 42', 'never finished 56']) {
      await openScreen(page, 'Activity', 'Recordings');
      await page.getByLabel('Search names and output').fill(output.toUpperCase());
      await page.getByRole('link', { name: output }).waitFor();
      await page.getByRole('cell', { name: 'archive (from p1)' }).waitFor();
      await assertAccessible(page, 'recordings in the bucket');
      await page.getByRole('link', { name: `SSH to vault.berlin as ${ME}` }).click();
      await page.locator('.xterm-rows').getByText(output).waitFor();
    }
  });

  test('its audit events are found and exported in the web UI', async () => {
    await openScreen(page, 'Audit', 'Events');
    await page.getByLabel('Search events').fill('connected to vault dial.allowed');
    await page.getByLabel('User', { exact: true }).fill('tester');
    await page.getByLabel('Since').fill('1h');
    await page.locator('summary').filter({ hasText: 'signed in' }).first().waitFor({ state: 'detached' });
    await page.locator('summary').filter({ hasText: 'tester connected to vault.berlin:22' }).nth(1).waitFor();
    await assertAccessible(page, 'the filtered audit log');
    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Export CSV' }).click();
    const rows = readFileSync(await (await download).path(), 'utf8')
      .trimEnd()
      .split('\r\n');
    assert.deepEqual(
      rows.map((row) => row.split(',')[2]),
      ['instance', '"p1"', '"p1"'],
    );
  });

  test('the hash chains of the root proxy and the registry verify from the bucket', async () => {
    const directory = join(deployment.directory, 'download');
    for (const { key } of await seaweed.bucket.list('prod/audit/', 10_000)) {
      mkdirSync(dirname(join(directory, key)), { recursive: true });
      writeFileSync(join(directory, key), (await seaweed.bucket.get(key)) ?? '');
    }
    const { status, out } = await deployment.xylem(['audit', 'verify', directory]);
    assert.equal(status, 0, out);
    for (const log of ['registry_r1', 'root-proxy_p1'])
      assert.match(out, new RegExp(`${log}_\\w+\\n\\d+ lines, 1 to \\d+; the chain is intact`));
  });

  async function openShell(command: string): Promise<void> {
    await page.getByRole('link', { name: 'Terminals' }).click();
    await page.getByRole('button', { name: 'New terminal' }).click();
    await page.getByRole('button', { name: 'vault.berlin' }).last().click();
    await page.getByText('Recorded', { exact: true }).waitFor();
    await page.locator('.xterm-helper-textarea').last().focus();
    await page.keyboard.type(`${command}\n`);
  }
});
