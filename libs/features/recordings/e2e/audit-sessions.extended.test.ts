/** An auditor's path from a label or a request to sessions and recordings, with the CLI and in Chromium. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import type { AuditSession } from '@xylem/audit/view';
import { childEnvironment, openConnect } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { eventually } from '@xylem/testkit/eventually';

const ME = userInfo().username;
const PASSWORD = 'a long password';
const REASON = '=HYPERLINK("x") <b>disk full</b>';
const POLICY = `admins: [bob]
rules:
  - { name: echo, allow: [tester], sites: [berlin], nodes: [echo] }
  - name: on-call
    allow: [tester]
    sites: [berlin]
    nodes: [web]
    logins: [${ME}]
    requestable: { approvers: [bob], maxDuration: 2h }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: [web], channels: [terminal, command] }
`;

describe('sessions in the audit log', () => {
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let proxy: JoinedProxy;
  let root = '';
  let second = '';
  let request = '';

  const run = (user: string, ...args: string[]) =>
    deployment.xylem(['--identity-dir', join(deployment.directory, user), '--root', root, ...args]);
  const audit = async (...args: string[]) => {
    const { status, out, err } = await run('bob', 'audit', ...args);
    assert.equal(status, 0, err);
    return out;
  };

  const findSessions = (isReady: (sessions: AuditSession[]) => boolean, ...filters: string[]) =>
    eventually(async () => {
      const sessions = JSON.parse(await audit('--sessions', '--json', '--allow-partial', ...filters));
      return sessions.length > 0 && isReady(sessions) && sessions;
    });

  before(async () => {
    deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true });
    [sshd] = await Promise.all([startSshd(), deployment.startRegistry()]);
    proxy = await deployment.startProxy('p1');
    root = proxy.addresses.public;
    second = (await deployment.startProxy('p2')).addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    const nodes = [{ name: 'web', port: 22, address: sshd.address }];
    await deployment.startAgent('berlin', 'a1', second, { nodes });
    const { recorder } = deployment;
    await recorder.until('both tunnels', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[1], 60_000);
    const password = ['--password-file', join(deployment.directory, 'bob-password')];
    writeFileSync(password[1], PASSWORD, { mode: 0o600 });
    const pin = /sha256:\w{64}/.exec((await deployment.administer('users', 'add', 'bob', ...password)).out)?.[0];
    const login = await run('bob', 'login', '--user', 'bob', '--pin', pin ?? '', ...password);
    assert.equal(login.status, 0, login.err);
    const labelled = await deployment.administer('machines', 'label', 'berlin', 'env=prod');
    assert.equal(labelled.status, 0, labelled.err);
    writeFileSync(join(sshd.directory, 'authorities'), (await run('bob', 'ssh-authority', 'web.berlin')).out);
  });
  after(async () => {
    await deployment.close();
    await sshd.dispose();
  });

  test('a request leads to one row for its session, which names the grant and the recording', async () => {
    const waiting = run('tester', 'access', 'request', 'web.berlin', '--for', '1h', '--reason', REASON);
    request = await eventually(
      async () => JSON.parse((await run('bob', 'access', 'ls', '--json')).out).requests[0]?.id,
    );
    assert.equal((await run('bob', 'access', 'approve', request)).status, 0);
    assert.equal((await waiting).status, 0);
    const command = await run('tester', 'ssh', 'web.berlin', 'echo $((6 * 7))');
    assert.equal(command.out, '42\n', command.err);

    const isComplete = ([one]) => one.state === 'closed' && one.recordings.length > 0;
    const [session, ...others] = await findSessions(isComplete, '--request', request);
    assert.deepEqual(others, []);
    const { user, node, labels, account, isAccountAnnounced, rules, requests, requestReason, approvedBy } = session;
    assert.deepEqual(
      [user, node, labels, account, isAccountAnnounced, rules, requests, requestReason, approvedBy],
      ['tester', 'web.berlin:22', ['env=prod'], ME, false, ['on-call'], [request], REASON, 'bob'],
    );
    const table = await audit('--request', request);
    assert.match(table, new RegExp(`tester +web\\.berlin:22 .* on-call +${request} .* ${session.recordings[0]} `));
    assert.match(await audit('--request', request, '--csv'), /,"'=HYPERLINK\(""x""\) <b>disk full<\/b>",/);
    assert.match(await audit('--session', session.id), /recording .*reported by/);
  });

  test('a label selects sessions by the labels that their node had at the time', async () => {
    const socket = await openConnect(root, 'echo.berlin:7');
    await findSessions(([one]) => one.state === 'open' && one.path === 'http-connect', '--label', 'env=prod');
    await deployment.administer('machines', 'label', 'berlin', 'env=staging');
    socket.end().resume();
    const sessions = await findSessions(([one]) => one.state === 'closed', '--label', 'env=prod');
    assert.deepEqual(
      sessions.map(({ node, rules }) => `${node} ${rules}`),
      ['echo.berlin:7 echo', 'web.berlin:22 on-call'],
    );
    assert.equal(await audit('--label', 'env=staging'), '');
  });

  test('a user who is no auditor is refused, and the local administrator needs no login', async () => {
    const refused = await run('tester', 'audit', '--request', request, '--csv');
    assert.deepEqual([refused.status, refused.out], [77, '']);
    const local = await deployment.xylem([
      'audit',
      '--request',
      request,
      '--admin-dir',
      deployment.adminDir,
      '--root',
      root,
    ]);
    assert.match(local.out, /tester +web\.berlin:22/, local.err);
    const [program, ...words] = deployment.program;
    const onServer = { XYLEM_IDENTITY_DIR: deployment.userDir, XYLEM_ROOT: root, XYLEM_ADMIN_DIR: deployment.adminDir };
    const env = { ...childEnvironment(), HOME: deployment.directory, ...onServer };
    const { stdout } = await promisify(execFile)(program, [...words, 'audit', '--request', request], { env });
    assert.equal(stdout, local.out);
  });

  test('the web UI shows the same session, and links to its events and its recording', async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const problems: string[] = [];
    const page = await openPage(browser, problems);
    page.setDefaultTimeout(60_000);
    await page.goto(`http://${root}/audit/sessions?request=${request}`);
    await page.getByLabel('Name').fill('bob');
    await page.getByLabel('Password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    const rows = page.getByRole('region', { name: 'Sessions' }).locator('tbody tr');
    await rows.getByText(REASON).waitFor();
    assert.equal(await rows.count(), 1);
    await assertAccessible(page, 'sessions');
    assert.equal(
      await rows.getByRole('link', { name: /^request/ }).getAttribute('href'),
      `/access/requests/${request}`,
    );
    const [{ recordings }] = JSON.parse(await audit('--request', request, '--json'));
    assert.equal(await rows.getByRole('link', { name: 'Play' }).getAttribute('href'), `/recordings/${recordings[0]}`);

    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Export CSV' }).click();
    const csv = readFileSync(await (await download).path(), 'utf8');
    assert.equal(csv, `\uFEFF${await audit('--request', request, '--csv')}`);

    await page.getByLabel('Request', { exact: true }).fill('');
    await page.getByLabel('Labels').fill('env=prod');
    await rows.getByText('echo.berlin:7').waitFor();
    await rows.last().getByTitle('Show the events of this session').click();
    await page.locator('summary').filter({ hasText: 'reported by' }).click();
    await page.getByLabel('Labels').fill('=prod');
    await page.getByRole('alert').waitFor();
    assert.deepEqual(problems, []);
  });

  test('a web terminal is a session with the recording that the root proxy made', async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const page = await openPage(browser, []);
    page.setDefaultTimeout(60_000);
    await page.goto(`http://${root}`);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill(PASSWORD);
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Terminal on web.berlin' }).click();
    const isRecorded = ([one]) => one.path === 'terminal' && one.recordings.length > 0;
    const [{ account, state, requestReason }] = await findSessions(isRecorded, '--request', request);
    assert.deepEqual([account, state, requestReason], [ME, 'open', REASON]);
  });

  test('a session that outlives its root proxy stays one row', async () => {
    const { program, userDir } = deployment;
    const since = ['--user', 'tester', '--search', 'echo.berlin', '--since', new Date().toISOString()];
    const words = ['--identity-dir', userDir, '--root', root, '--root', second, 'connect', 'echo.berlin:7'];
    const client = spawn(program[0], [...program.slice(1), ...words], { env: childEnvironment() });
    const closed = once(client, 'close');
    client.stdin.write('a');
    await once(client.stdout, 'data');
    const [opened] = await findSessions(([one]) => one.state === 'open', ...since);
    assert.deepEqual(opened.rootProxies, ['p1']);
    proxy.service.kill('SIGKILL');
    await proxy.service.exited;
    client.stdin.end('b');
    client.stdout.resume();
    assert.deepEqual(await closed, [0, null]);
    deployment.restart('p1');
    root = second;
    const sessions = await findSessions(([one]) => one.state === 'closed' && one.rootProxies.length > 1, ...since);
    assert.deepEqual(
      sessions.map(({ id, startedAt, endReason }) => [id, startedAt, endReason]),
      [[opened.id, opened.startedAt, 'clean']],
    );
  });
});
