/** One request for an incident, from the refusal to the end of the access, on every path that has a terminal. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { startLabelledSites } from '@xylem/e2e-kit/labelled-sites';
import type { LabelledSites } from '@xylem/e2e-kit/labelled-sites';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';

const ME = userInfo().username;
const POLICY = `admins: [bob]
rules:
  - name: on-call
    allow: [tester]
    labels: { env: prod }
    nodes: ['shell:22', 'echo:7']
    logins: [${ME}]
    requestable: { approvers: [bob], maxDuration: 2h }
  - { name: recorded, record: [everyone], sites: [paris], nodes: [shell], channels: [terminal, command] }
  - { name: frozen, deny: [everyone], sites: [paris], nodes: [echo] }
`;
const WARNING = /your access to \S+ ends in [^\n]*xylem access extend \w{10}/;
const CAUSE = /temporary access to \S+ ended at \S+, when it was revoked or the policy changed/;
const REVOKER = /; bob revoked request \w{10} \(all clear\)/;

describe('one request for an incident', () => {
  let sites: LabelledSites;
  let sshd: SshdProcess;

  const loginOf = (directory: string) => ['--identity-dir', directory, '--root', sites.root];
  const xylem = (...args: string[]) => [...xylemCommand(), ...loginOf(sites.deployment.userDir), ...args];
  const asBob = async (...args: string[]): Promise<string> => {
    const { status, out, err } = await sites.deployment.xylem([
      ...loginOf(join(sites.deployment.directory, 'bob')),
      ...args,
    ]);
    assert.equal(status, 0, err);
    return out;
  };
  const waitForSites = (count: number) =>
    eventually(async () => JSON.parse((await sites.run('ls', '--json')).out).leaves.length === count, {
      timeoutMs: LONG_WAIT_MS,
    });

  /** Starts a program, on a pseudo-terminal or with pipes. */
  function start(t: TestContext, words: readonly string[], hasTerminal: boolean) {
    const line = `exec ${words.map((word) => `'${word}'`).join(' ')}`;
    const [program, ...args] = hasTerminal ? ['script', '-qec', line, '/dev/null'] : words;
    const child = spawn(program, args, { env: { ...childEnvironment(), HOME: sites.deployment.directory } });
    const closed = once(child, 'close');
    t.after(() => (child.kill(), closed));
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
    const expect = (pattern: RegExp) => eventually(() => output, pattern, LONG_WAIT);
    const answer = async (prompt: RegExp, text: string) => (await expect(prompt), child.stdin.write(`${text}\n`));
    return { expect, answer, closed, output: () => output };
  }

  before(async () => {
    sshd = await startSshd();
    sites = await startLabelledSites(POLICY, { berlin: ['env=prod'], paris: ['env=prod'] }, sshd.address);
    const { deployment } = sites;
    const password = ['--password-file', join(deployment.directory, 'password')];
    writeFileSync(password[1], 'a long password', { mode: 0o600 });
    const pin = /sha256:\w{64}/.exec((await deployment.administer('users', 'add', 'bob', ...password)).out)[0];
    await asBob('login', '--user', 'bob', '--pin', pin, ...password);
    const keys = await Promise.all(['berlin', 'paris'].map((site) => asBob('ssh-authority', `shell.${site}`)));
    writeFileSync(join(sshd.directory, 'authorities'), keys.join(''));
  });
  after(() => Promise.all([sites?.deployment.close(), sshd.dispose()]));

  test('ls shows only what can be requested, and without a terminal a refusal only prints the command', async () => {
    const { out } = await sites.run('ls');
    assert.match(
      out,
      /^ON REQUEST +PORTS +AS +LABELS +RULE +UP TO\necho\.berlin +7 +env=prod +on-call +2h\nshell\.berlin /,
    );
    assert.doesNotMatch(out, /echo\.paris/);
    assert.deepEqual(JSON.parse(await asBob('ls', '--requestable', '--json')).requestable, []);
    const ssh = await sites.run('ssh', 'shell.berlin', 'true');
    assert.equal(ssh.status, 77);
    assert.match(ssh.err, /requires approval .*; run: xylem access request shell\.berlin:22 --for 1h --reason/);
    const exec = await sites.run('exec', '--label', 'env=prod', '--', 'true');
    assert.equal(exec.status, 68);
    assert.match(exec.err, /2 matching nodes require approval; run: xylem access request --label env=prod --for 1h/);
    assert.deepEqual(JSON.parse(await asBob('access', 'ls', '--json')).requests, []);
  });

  test('xylem ssh offers a request, connects after the approval, warns, and says who ended it', async (t) => {
    const ssh = start(t, xylem('ssh', 'shell.berlin'), true);
    await ssh.answer(/Request access now\?/, 'yes');
    await ssh.answer(/Reason: /, 'outage');
    await ssh.answer(/Duration \(at most 2h\) \[1h\]: /, '3h');
    await ssh.answer(/write a duration such as 1h, at most 2h\s+Duration/, '4m');
    const [, id] = await ssh.expect(/xylem access approve (\w{10})/);
    await asBob('access', 'approve', id);
    await ssh.expect(WARNING);
    const extension = await sites.run('access', 'extend', id, '--for', '30m', '--no-wait', '--json');
    await asBob('access', 'approve', JSON.parse(extension.out).request.id);
    await ssh.answer(/your access to shell\.berlin:22 was extended until/, 'echo $((6 * 7))-works');
    await ssh.expect(/42-works/);
    await asBob('access', 'revoke', id, '--comment', 'all clear');
    assert.deepEqual(await ssh.closed, [255, null]);
    for (const expected of [CAUSE, REVOKER]) assert.match(ssh.output(), expected);

    const again = start(t, xylem('ssh', 'shell.berlin'), true);
    await again.answer(/Request access now\?/, 'no');
    assert.deepEqual(await again.closed, [77, null]);
  });

  test('a recorded shell, exec, a forward and the gateway warn, and say why they were closed', async (t) => {
    const key = join(sites.deployment.directory, 'gateway-key');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    await asBob('users', 'set', 'tester', '--add-ssh-key', `${key}.pub`);
    const terms = ['--for', '5m', '--reason', 'outage', '--no-wait', '--json'];
    const { id } = JSON.parse((await sites.run('access', 'request', '--label', 'env=prod', ...terms)).out).request;
    await asBob('access', 'approve', id);
    await waitForSites(2);
    assert.match((await sites.run('ls')).out, new RegExp(`^Access through request ${id} ends at \\S+Z$`, 'm'));
    const options = ['-F', 'none', '-o', 'StrictHostKeyChecking=no', '-o', 'UserKnownHostsFile=/dev/null', '-i', key];
    const gateway = start(t, ['ssh', ...options, '-p', sites.root.split(':')[1], 'shell.berlin@127.0.0.1'], true);
    const recorded = start(t, xylem('ssh', 'shell.paris'), true);
    const exec = start(t, xylem('exec', '--label', 'env=prod', '--', 'while sleep 1; do echo .; done'), false);
    const forward = start(t, xylem('forward', 'echo.berlin:7'), false);
    const socket = connect(Number((await forward.expect(/is at 127\.0\.0\.1:(\d+)/))[1]), '127.0.0.1');
    socket.on('error', () => undefined).resume();
    t.after(() => socket.destroy());
    const all = [gateway, recorded, exec, forward];
    for (const each of all) await each.expect(WARNING);
    await asBob('access', 'revoke', id, '--comment', 'all clear');
    for (const each of all) await each.expect(CAUSE);
    for (const each of [recorded, exec, forward]) await each.expect(REVOKER);
    await waitForSites(0);
  });

  test("in the web UI, a request has a page, and the terminal's warning leads to an extension", async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const problems: string[] = [];
    const signIn = async (user: string, path: string) => {
      const page = await openPage(browser, problems);
      page.setDefaultTimeout(LONG_WAIT_MS);
      await page.goto(`http://${sites.root}${path}`);
      await page.getByLabel('Name').fill(user);
      await page.getByLabel('Password').fill('a long password');
      await page.keyboard.press('Enter');
      return { page, press: (name: string | RegExp) => page.getByRole('button', { name, exact: true }).click() };
    };
    const tester = await signIn('tester', '/access/');
    await tester.press('Labels');
    await tester.page.getByLabel('Every node with all of these labels').fill('env=prod');
    await tester.page.getByLabel('Duration').fill('5m');
    await tester.page.getByLabel('Reason').fill('<b>outage</b>');
    await tester.page.keyboard.press('Enter');
    const path = await tester.page.getByRole('region', { name: 'Pending' }).getByRole('link').getAttribute('href');
    await tester.page.getByText(`env=prod as ${ME} for 5m`).first().waitFor();

    const bob = await signIn('bob', path);
    await bob.page.getByText('all nodes with env=prod (now 3: echo.berlin, shell.berlin, shell.paris)').waitFor();
    const sessions = await bob.page.getByRole('main').getByRole('link', { name: 'Sessions' }).getAttribute('href');
    assert.equal(sessions, `/audit/sessions?request=${path.split('/').at(-1)}`);
    await bob.press(/^Approve all nodes/);
    await bob.press('Approve');

    await tester.page
      .getByRole('navigation')
      .getByRole('link', { name: /^Sites/ })
      .click();
    await tester.press('Terminal on shell.berlin');
    await tester.page
      .getByRole('alert')
      .getByText(/Your access ends at/)
      .waitFor();
    await assertAccessible(tester.page, 'warning in a terminal');
    await tester.page.getByRole('link', { name: 'Extend' }).click();
    await tester.press(/^Extend all nodes/);
    await tester.press('Send request');
    await tester.page.getByText('another 5m').waitFor();

    await bob.press(/^Revoke all nodes/);
    await bob.press('Revoke');
    await tester.page
      .getByRole('navigation')
      .getByRole('link', { name: /^Terminals/ })
      .click();
    // The web UI shows the time in the browser's format.
    await tester.page.getByText(/temporary access to \S+ ended at .+, when it was revoked/).waitFor();
    assert.deepEqual(problems, []);
  });
});
