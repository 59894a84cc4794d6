/** Tests `xylem exec`, the Ansible inventory, the web UI and backups with labels, against OpenSSH, Ansible and Chromium. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { childEnvironment } from '@xylem/harness';
import { findDownload, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { startLabelledSites } from '@xylem/e2e-kit/labelled-sites';
import type { LabelledSites } from '@xylem/e2e-kit/labelled-sites';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

const POLICY = `admins: [tester]
rules:
  - { name: labelled, allow: [tester], labels: { env: '*' }, logins: [${userInfo().username}] }
`;

function summarizeResults(json: string): readonly string[] {
  const results: readonly Record<string, string>[] = JSON.parse(json).results;
  return results.map(({ node, status, error }) => `${node} ${status}: ${error}`);
}

describe('labelled sites', () => {
  let sites: LabelledSites;
  let sshd: SshdProcess;
  const exec = (...args: readonly string[]) => sites.run('exec', '--label', 'env=prod', ...args);

  before(async () => {
    sshd = await startSshd();
    sites = await startLabelledSites(
      POLICY,
      { berlin: ['env=prod', 'gpu=no'], tokyo: ['env=prod'], lima: [] },
      sshd.address,
    );
    const keys = await Promise.all(['berlin', 'tokyo'].map((site) => sites.run('ssh-authority', `shell.${site}`)));
    writeFileSync(join(sshd.directory, 'authorities'), keys.map(({ out }) => out).join(''));
  });
  after(async () => {
    await sites.deployment.close();
    await sshd.dispose();
  });

  test('exec prefixes each line with its node, escapes control characters and respects --parallel', async () => {
    const lock = join(sites.deployment.directory, 'lock');
    const { status, out, err } = await exec(
      '--parallel',
      '1',
      '--',
      `mkdir ${lock} && printf 'a\\n\\033b' && rmdir ${lock}`,
    );
    assert.equal(out, 'shell.berlin | a\nshell.berlin | \\u001bb\nshell.tokyo  | a\nshell.tokyo  | \\u001bb\n', err);
    assert.match(err, /^\[1\/2\] shell\.berlin: ok\n\[2\/2\] shell\.tokyo: ok\n2 of 2 succeeded\n$/m);
    assert.equal(status, 0);
  });

  test('exec reports a failed command, a denied node and a timeout per node', async () => {
    const failed = await sites.run('exec', '--all', '--json', '--', 'echo out; echo err >&2; exit 7');
    const { results, ...totals } = JSON.parse(failed.out);
    assert.deepEqual([failed.status, totals], [1, { succeeded: 0, failed: 3 }]);
    const [{ durationMs: _, ...berlin }, lima] = results;
    assert.deepEqual(berlin, {
      node: 'shell.berlin',
      status: 'failed',
      exitStatus: 7,
      error: '',
      stdout: 'out\n',
      stderr: 'err\n',
      truncated: false,
    });
    assert.deepEqual([lima.node, lima.status], ['shell.lima', 'error']);
    assert.match(lima.error, /no rule of the policy allows/);
    const slow = await exec('--timeout', '3s', '--', 'while echo; do sleep 1; done');
    assert.match(slow.err, /^2 timed out: shell\.berlin shell\.tokyo$/m);
    assert.equal(slow.status, 1);
  });

  test('Ctrl-C stops exec, which reports where the command had started', async () => {
    const { program, userDir, directory } = sites.deployment;
    const [xylem, ...prefix] = program;
    const started = join(directory, 'started');
    const command = `echo run >> ${started}; while echo; do sleep 0.2; done`;
    const flags = ['--identity-dir', userDir, '--root', sites.root, '--label', 'env=prod', '--parallel', '1', '--json'];
    const env = { ...childEnvironment(), HOME: directory };
    const child = spawn(xylem, [...prefix, 'exec', ...flags, '--', command], { env });
    const finished = Promise.all([readText(child.stdout), readText(child.stderr), once(child, 'close')]);
    await eventually(() => existsSync(started) || child.exitCode !== null);
    child.kill('SIGINT');
    const [out, err] = await finished;
    assert.equal(child.exitCode, 130, err);
    assert.deepEqual(summarizeResults(out), [
      'shell.berlin cancelled: cancelled; the command may still be running',
      'shell.tokyo cancelled: cancelled; the command was not run',
    ]);
    assert.equal(readFileSync(started, 'utf8'), 'run\n');
  });

  test('exec refuses to run without a valid selection', async () => {
    const runs = [
      ['--', 'true'],
      ['--label', '', '--', 'true'],
      ['--site', '', '--', 'true'],
      ['--all', '--parallel', '0', 'true'],
      ['--label', 'env=none', 'true'],
    ];
    const results = await Promise.all(runs.map((args) => sites.run('exec', ...args)));
    assert.deepEqual(
      results.map(({ status }) => status),
      [2, 2, 2, 2, 68],
    );
  });

  test('Ansible reads the inventory and reaches the nodes of a label group', async () => {
    const programs = await findDownload('conda:ansible-core');
    const { directory } = sites.deployment;
    const [inventory, config] = [join(directory, 'inventory.yml'), join(directory, 'ssh_config')];
    writeFileSync(inventory, (await sites.run('ls', '--ansible')).out);
    writeFileSync(config, (await sites.run('ssh-config')).out);
    const env = {
      ...childEnvironment(),
      HOME: directory,
      LC_ALL: 'C.UTF-8',
      ANSIBLE_SSH_ARGS: `-F ${config}`,
      ANSIBLE_TIMEOUT: '60',
    };
    const run = (program: string, ...args: string[]) =>
      spawnSync(join(programs, program), ['-i', inventory, ...args], { encoding: 'utf8', env });
    const { stdout, stderr } = run('ansible-inventory', '--list');
    assert.equal(stderr, '');
    const listed = JSON.parse(stdout);
    assert.deepEqual(listed.label_env_prod.hosts, ['shell.berlin', 'shell.tokyo']);
    assert.deepEqual(listed.site_lima.hosts, ['shell.lima']);
    assert.deepEqual(listed['_meta'].hostvars['shell.berlin'].xylem_labels, { env: 'prod', gpu: 'no' });
    const ran = run('ansible', 'label_gpu_no', '-m', 'raw', '-a', 'echo reached');
    assert.match(ran.stdout, /shell\.berlin \| CHANGED.*\nreached/, ran.stderr);
  });

  test('the web UI filters by trusted labels, marks self-reported ones, and edits labels', async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const problems: string[] = [];
    const page = await openPage(browser, problems);
    page.setDefaultTimeout(60_000);
    await page.goto(`http://${sites.root}`);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByText('6 nodes at 3 sites').waitFor();
    await page.getByText('self-reported').first().waitFor();
    await assertAccessible(page, 'sites with labels');
    await page.getByLabel('Label', { exact: true }).selectOption('env=prod');
    await page.getByText('4 nodes at 2 of 3 sites').waitFor();
    await page.getByRole('button', { name: 'gpu=no' }).click();
    await page.getByText('2 nodes at 1 of 3 sites').waitFor();
    await page.getByRole('link', { name: 'Machine a1 of berlin' }).click();
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await page.getByLabel('Applies to').selectOption('shell');
    await page.getByRole('textbox', { name: 'Labels' }).fill('env=dev');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('inherits env=prod from its site').waitFor();
    await assertAccessible(page, 'label dialog');
    await page.getByRole('textbox', { name: 'Labels' }).fill('role=web');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('button', { name: 'role=web' }).waitFor();
    await assertAccessible(page, 'machine with labels');
    const long = `aws:stack=${'0'.repeat(256)}`;
    await page.getByRole('button', { name: 'Edit labels' }).click();
    const field = page.getByRole('textbox', { name: 'Labels' });
    await field.fill(`${await field.inputValue()}, ${long}`);
    await field.press('Enter');
    const card = page.locator('.machine-labels', { hasText: long });
    assert.equal(await card.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth), 0);
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await field.fill((await field.inputValue()).replace(long, ''));
    await field.press('Enter');
    await card.waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await field.fill('gpu=no');
    await field.press('Enter');
    assert.match(await page.getByRole('list', { name: 'Access changes' }).innerText(), /^Loses[^]*tester[^]*berlin/);
    await assertAccessible(page, 'review of labels');
    await page.getByRole('button', { name: 'Cancel' }).click();
    assert.match((await sites.deployment.administer('labels', 'ls', 'berlin')).out, /env=prod/);
    assert.deepEqual(
      problems.filter((text) => !text.includes('400')),
      [],
    );
  });

  test('policy check explains labels, and a backup contains them', async () => {
    const { deployment } = sites;
    const check = await deployment.xylem(['policy', 'check', 'tester', 'shell.lima', ...deployment.adminFlags]);
    assert.match(check.out, /only on nodes with env=\*, but shell\.lima has no trusted labels/);
    const file = join(deployment.directory, 'backup');
    await deployment.administer('backup', '--unencrypted', file);
    assert.match(gunzipSync(readFileSync(file)).toString(), /labels\/tokyo/);
  });

  // This test stops an agent, so it must be the last.
  test('exec reports an offline node as a failure, and runs on the others', async () => {
    for (const service of sites.deployment.services) if (service.name === 'tokyo/a1') service.kill('SIGTERM');
    await eventually(async () => (await sites.run('ls', '--ansible')).out.includes('"offline"'), {
      timeoutMs: LONG_WAIT_MS,
    });
    const { status, out } = await exec('--json', '--', 'true');
    assert.deepEqual(summarizeResults(out), [
      'shell.berlin ok: ',
      'shell.tokyo offline: offline; the command was not run',
    ]);
    assert.equal(status, 1);
  });
});
