/** Tests what ends `xylem share`, and what it survives. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, before, describe, test } from 'node:test';
import { eventually, LONG_WAIT, PROMPTLY } from '@xylem/testkit/eventually';
import { BASE_POLICY, SHARING_POLICY, SharingSite } from './sharing-site.ts';

const server = createServer((_request, response) => response.end('up'));
let port;

before(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  ({ port } = server.address());
});
after(() => server.close().closeAllConnections());

const isListed = async (site, { host }) => (await site.xylem('share ls')).out.includes(host);

async function assertEnds(share, status, cause) {
  await eventually(() => share.child.exitCode, { ...PROMPTLY, describe: () => share.output });
  assert.equal(await share.ended, status, share.output);
  assert.match(share.output, cause);
}

describe('xylem share', { concurrency: true }, () => {
  test('returns after a sleep that outlasts its record', async (t) => {
    const site = await SharingSite.start(SHARING_POLICY);
    t.after(() => site.close());
    const share = await site.share(`${port} --key`);
    share.child.kill('SIGSTOP');
    await eventually(async () => !(await isListed(site, share)), { ...LONG_WAIT, intervalMs: 10_000 });
    share.child.kill('SIGCONT');
    await eventually(() => site.visit(share.host, '/', { 'xylem-key': share.key }), /^200 up/, PROMPTLY);
  });

  test('outlasts its first login if that is renewed, and otherwise says what to do', async (t) => {
    const site = await SharingSite.start(SHARING_POLICY, 1, { authority: { userTtlMs: 60_000 } });
    t.after(() => site.close());
    const [logIn] = [await site.addUser('renews'), await site.addUser('expires')];
    const kept = await site.share(`${port} --public`, 'renews');
    const lost = await site.share(`${port} --public`, 'expires');
    await lost.shows(/your login expires at .*xylem login/);
    await eventually(async () => (await logIn(), lost.child.exitCode), { ...LONG_WAIT, intervalMs: 20_000 });
    await assertEnds(lost, 77, /login expired.*run: xylem .*login/);
    await eventually(() => site.visit(kept.host), /^200 up/, PROMPTLY);
  });

  describe('in one deployment', { concurrency: false }, () => {
    let site;
    before(async () => (site = await SharingSite.start(SHARING_POLICY)));
    after(() => site?.close());

    for (const signal of ['SIGTERM', 'SIGHUP']) {
      test(`ends at ${signal}, and leaves no file`, async () => {
        const listFiles = () => readdirSync(site.deployment.userDir, { recursive: true });
        const files = listFiles();
        const share = await site.share(`${port} --public`);
        assert.equal(await site.visit(share.host), '200 up');
        share.child.kill(signal);
        assert.equal(await share.ended, signal);
        assert.deepEqual(listFiles(), files);
        assert.equal(await isListed(site, share), false);
      });
    }

    test('ends when the reader of its output has gone', async () => {
      const share = await site.share(`${port} --public`);
      share.child.stdout.destroy();
      await site.visit(share.host);
      assert.equal(await share.ended, 0, share.output);
      assert.equal(await isListed(site, share), false);
    });

    test('reaches a server that listens only on ::1, over a WebSocket transport, and prints JSON', async (t) => {
      const only6 = createServer((_request, response) => response.end('six'));
      await once(only6.listen(0, '::1'), 'listening');
      t.after(() => only6.close().closeAllConnections());
      const share = await site.share(`${only6.address().port} --public --json --transport websocket`);
      const { host } = JSON.parse(/^\{.*/m.exec(share.output)[0]);
      assert.equal(await site.visit(host), '200 six');
      await share.shows(/"event":"request".*"admittedBy":"public".*"status":200/);
      assert.doesNotMatch(share.output, /nothing is listening/);
    });

    test('is replaced by a later run, whose new key locks out the old one', async () => {
      const first = await site.share(`${port} --name hooks --key`);
      const second = await site.share(`${port} --name hooks --new-key`);
      await assertEnds(first, 1, /replaced by a later run/);
      assert.equal(await site.visit(first.host, '/', { 'xylem-key': second.key }), '200 up');
      assert.match(await site.visit(first.host, '/', { 'xylem-key': first.key }), /^401 /);
    });

    test('tells the runs that lose a race for one name that they were replaced', async () => {
      // A run that ends before it has printed its address rejects with its output.
      const runs = await Promise.allSettled([1, 2, 3].map(() => site.share(`${port} --name race`)));
      const listOutputs = () => runs.map(({ value, reason }) => value?.output ?? reason.actual);
      const countReplaced = () => listOutputs().filter((output) => /replaced by a later run/.test(output)).length;
      await eventually(() => countReplaced() === 2, { ...PROMPTLY, describe: () => listOutputs().join('') });
    });

    for (const [user, end, cause] of [
      ['leaves', () => site.xylem('logout', 'leaves'), /logged out|log in again/],
      ['disabled', () => site.deployment.administer('users', 'disable', 'disabled'), /account is disabled/],
      ['forbidden', () => site.setPolicy(BASE_POLICY), /policy does not let you share/],
    ] as const) {
      test(`ends for the user "${user}"`, async (t) => {
        t.after(() => site.setPolicy(SHARING_POLICY));
        await site.addUser(user);
        const share = await site.share(`${port} --public`, user);
        await end();
        await assertEnds(share, 77, cause);
        assert.doesNotMatch(await site.visit(share.host), /^200 /);
      });
    }

    test('survives the loss of the registry and of the only root proxy', async () => {
      const share = await site.share(`${port} --public`);
      assert.equal(await site.visit(share.host), '200 up');
      const { deployment } = site;
      for (const name of ['r1', 'p1']) {
        const service = deployment.services.findLast((each) => each.name === name);
        service.kill('SIGKILL');
        await service.exited;
        if (name === 'r1') assert.equal(await site.visit(share.host), '200 up');
      }
      await share.shows(/the share is offline/);
      for (const name of ['r1', 'p1']) deployment.restart(name);
      await share.shows(/the share is online again/);
      await eventually(() => site.visit(share.host), /^200 up/, PROMPTLY);
    });
  });
});
