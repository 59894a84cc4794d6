/** Tests requesting, approving, using and ending temporary access, with the CLI and in Chromium. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { EchoConnection, openConnect } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { freeAddress } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const REASON = '<b>restore</b> <!channel>';
const POLICY = `admins: [bob]
cutOpenConnections: false
rules:
  - name: on-call
    allow: [tester, bob]
    leaves: [berlin]
    nodes: [echo]
    requestable: { approvers: [bob], maxDuration: 2h }
`;

describe('temporary access', () => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-access-'));
  const events: string[] = [];
  const webhook = createServer((request, response) => {
    void text(request).then((body) => response.end(String(events.push(JSON.parse(body).event))));
  });
  let deployment: JoinedDeployment;
  let registry: Service;
  let browser: Browser | undefined;
  let root = '';

  const run = (user: string, ...args: string[]) =>
    deployment.xylem([...args, '--identity-dir', join(deployment.directory, user), '--root', root]);
  const writeSecret = (name: string, value: string): string => {
    writeFileSync(join(directory, name), value, { mode: 0o600 });
    return join(directory, name);
  };
  const dial = (): Promise<Socket> => eventually(() => openConnect(root, 'echo.berlin:7'), { retryErrors: true });

  before(async () => {
    await once(webhook.listen(0, '127.0.0.1'), 'listening');
    const urlFile = writeSecret('url', `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/hook`);
    const keys = { accessRequests: { webhook: { urlFile, secretFile: writeSecret('key', 'signing key') } } };
    const options = { certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true, registry: { keys, env: {} } };
    deployment = await JoinedDeployment.create(options);
    registry = await deployment.startRegistry();
    root = (await deployment.startProxy('p1')).addresses.public;
    const password = ['--password-file', writeSecret('password', 'a long password')];
    const addBob = async (): Promise<void> => {
      const pin = /sha256:\w{64}/.exec((await deployment.administer('users', 'add', 'bob', ...password)).out)?.[0];
      const login = await run('bob', 'login', '--user', 'bob', '--pin', pin ?? '', ...password);
      assert.equal(login.status, 0, login.err);
    };
    await Promise.all([addBob(), deployment.joinAgent('berlin', 'a1', root)]);
    await deployment.startAgent('berlin', 'a1', root);
    const { recorder } = deployment;
    await recorder.until('a tunnel', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], WAIT_MS);
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    webhook.close();
    rmSync(directory, { recursive: true });
  });

  test('in the web UI, a user requests a node, an approver approves, and revoking closes the connection', async () => {
    const opened = (browser = await openBrowser());
    const problems: string[] = [];
    const signIn = async (user: string): Promise<Page> => {
      const page = await openPage(opened, problems);
      page.setDefaultTimeout(WAIT_MS);
      await page.goto(`http://${root}`);
      await page.getByLabel('Name').fill(user);
      await page.getByLabel('Password').fill('a long password');
      await page.keyboard.press('Enter');
      return page;
    };
    const tester = await signIn('tester');
    await tester.getByRole('link', { name: 'Request access to echo.berlin' }).click();
    await tester.getByLabel('Reason').fill(REASON);
    await assertAccessible(tester, 'request form');
    await tester.keyboard.press('Enter');
    await tester.getByRole('region', { name: 'Pending' }).getByText(REASON).waitFor();
    assert.equal(await tester.getByRole('button', { name: /^Approve/ }).count(), 0);

    const bob = await signIn('bob');
    await bob.getByRole('link', { name: /^Requests 1/ }).click();
    await bob.getByRole('button', { name: 'Approve echo.berlin for tester' }).click();
    await bob.getByRole('button', { name: 'Approve', exact: true }).click();
    await tester.getByText('Approved by bob until').waitFor();
    await assertAccessible(tester, 'request list');
    await tester.goto(`http://${root}`);
    await tester.getByText(/^Your access to echo\.berlin ends /).waitFor();
    assert.equal(await tester.getByRole('link', { name: 'Request access to echo.berlin' }).count(), 0);
    const closed = waitForClose(await dial());
    await bob.getByRole('button', { name: 'Revoke echo.berlin for tester' }).click();
    await bob.getByRole('button', { name: 'Revoke', exact: true }).click();
    await closed;

    await bob.getByRole('link', { name: 'Audit' }).click();
    await bob.getByText('approved temporary access to').waitFor();
    assert.deepEqual(events, ['access.requested', 'access.approved', 'access.revoked']);

    await bob.getByRole('link', { name: 'Requests', exact: true }).click();
    await bob.getByRole('link', { name: 'Request access', exact: true }).click();
    await bob.getByLabel('Nodes or apps, separated by spaces').fill('echo.berlin');
    await bob.getByLabel('Reason').fill('my own');
    await bob.getByRole('button', { name: 'Send request' }).click();
    await bob.getByText('no other user can approve it').waitFor();
    await bob.getByRole('button', { name: 'Revoke echo.berlin for bob' }).click();
    await bob.getByRole('button', { name: 'Revoke', exact: true }).click();
    await bob.getByRole('link', { name: 'Overview' }).click();
    await bob.getByText('“Add a passkey”').click({ clickCount: 3 });
    assert.match(await bob.evaluate<string>('String(getSelection())'), /Add a passkey/, 'a remedy can be copied');
    assert.deepEqual(problems, []);
  });

  test('a denial names the command to run, and that command waits for the decision', async () => {
    const denied = await run('tester', 'connect', 'echo.berlin:7');
    assert.match(denied.err, /run: xylem access request echo\.berlin:7 --for 1h --reason/);
    const waiting = run('tester', 'access', 'request', 'echo.berlin:7', '--for', '1h', '--reason', 'look');
    const id = await eventually(
      async () => JSON.parse((await run('bob', 'access', 'ls', '--json')).out).requests[0].id,
      { retryErrors: true },
    );
    assert.equal((await run('bob', 'access', 'deny', id, '--comment', 'use the replica')).status, 0);
    const { status, out } = await waiting;
    assert.equal(out, `request ${id} by tester for echo.berlin:7 was denied by bob (use the replica)\n`);
    assert.equal(status, 77);
  });

  test('xylem ssh can use a login as soon as it is approved, despite a cached certificate', async () => {
    const rule = '  - { name: always, allow: [tester], leaves: [berlin], nodes: [shell], logins: [deploy] }\n';
    const requestable = POLICY.replace('nodes: [echo]', 'nodes: [shell]\n    logins: [root]');
    await deployment.administer('policy', 'set', writeSecret('policy.yaml', requestable + rule));
    const config = ['--config', join(deployment.userDir, 'client.yaml')];
    const ssh = async (): Promise<string> => (await deployment.xylem([...config, 'ssh', 'root@shell.berlin'])).err;
    assert.match(await ssh(), /as deploy, not as root/);
    const request = ['access', 'request', 'shell.berlin', '--for', '1h', '--reason', 'look', '--no-wait'];
    const id = /\b[0-9a-f]{10}\b/.exec((await run('tester', ...request)).out)?.[0] ?? '';
    assert.equal((await run('bob', 'access', 'approve', id)).status, 0);
    // The command now passes the login check. It fails later, at the dial, because the agent does not offer this node.
    assert.doesNotMatch(await ssh(), /not as root/);
  });

  test('without a registry, connections and published ports are closed when their rule expires', async () => {
    const port = Number((await freeAddress()).split(':').at(-1));
    const setRule = (keys: string) => {
      const rule = `  - { name: visit, allow: [tester], leaves: [berlin], nodes: [echo], publish: [${port}]${keys} }\n`;
      return deployment.administer('policy', 'set', writeSecret('policy.yaml', POLICY + rule));
    };
    const started = performance.now();
    await setRule('');
    const commandMs = performance.now() - started;
    const published = await run('tester', 'publish', `${port}:echo.berlin:7`);
    assert.equal(published.status, 0, published.err);
    const closed = waitForClose(await dial());
    const openPublished = async (): Promise<Socket> => {
      const socket = connect(port, '127.0.0.1');
      await once(socket, 'connect');
      return socket;
    };
    const publishedClosed = waitForClose(await eventually(openPublished, { retryErrors: true }));

    // The margin grows with the machine's load.
    const untilMs = Date.now() + 3_000 + Math.ceil(3 * commandMs);
    await setRule(`, until: '${new Date(untilMs).toISOString()}'`);
    const connection = await EchoConnection.open(root, 'echo.berlin:7');
    await connection.exchange();
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, untilMs - Date.now() - 1_000)));
    registry.kill('SIGKILL');
    assert.ok((await closed) >= untilMs);
    assert.ok((await publishedClosed) >= untilMs);
    await assert.rejects(connection.exchange());
    await eventually(
      () => assert.rejects(async () => (await openPublished()).destroy(), /ECONNREFUSED/).then(() => true),
      { retryErrors: true },
    );
    await assert.rejects(openConnect(root, 'echo.berlin:7'));
  });
});

/** Resolves with the time at which the socket closes. */
function waitForClose(socket: Socket): Promise<number> {
  socket.on('error', () => undefined).resume();
  return new Promise((resolve) => socket.once('close', () => resolve(Date.now())));
}
