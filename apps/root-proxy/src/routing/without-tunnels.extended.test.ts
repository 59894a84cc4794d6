/** A root proxy without a tunnel to a site serves the SSH gateway and web apps through a peer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { get, HOSTS, startCacheableApp } from '../testing/cacheable-app.ts';
import { runScript, SSH_POLICY, SshDeployment } from '@xylem/ssh/proxy/testing/ssh-deployment';
import { claimedBy, connectThrough, WITHOUT_TUNNELS, World } from '../testing/world.ts';

test('OpenSSH runs a recorded command through the gateway', async (t) => {
  const sshd = await startSshd();
  t.after(() => sshd.dispose());
  const policy = `${SSH_POLICY}  - { name: watched, record: [everyone], leaves: ['*'], nodes: ['web:80'] }\n`;
  const deployment = await SshDeployment.start({ web: sshd }, policy, { isForwarded: true });
  t.after(() => deployment.world.close());
  const { status, out, err } = await runScript(`ssh -tt ${deployment.destination('web')} echo hello`);
  assert.equal(status, 0, err);
  assert.match(out, /hello/);
});

test('web apps and published hosts respond', async (t) => {
  const app = await startCacheableApp({ isForwarded: true });
  t.after(() => app.close());
  for (const host of Object.values(HOSTS))
    assert.match((await get(app.proxy.ports.public, '/', { host, ...app.signedIn })).body, /^secret/);
});

test('a peer at its connection limit is passed over', async (t) => {
  const world = await World.create();
  t.after(() => world.close());
  await world.echoNode('web');
  const holders = [await world.proxy('full', { overrides: { maxOpen: 0 } }), await world.proxy('free')];
  await world.agent('berlin', 'a1');
  await eventually('both are claimed', () => holders.every((holder) => claimedBy(holder, 'a1')));
  const entry = await world.proxy('entry', WITHOUT_TUNNELS);
  await eventually(
    'it knows its peers',
    () => entry.status().peers.length === 2 && (entry.status().policyVersion ?? 0) > 0,
  );
  for (let count = 0; count < 20; count += 1) {
    const { client, head } = await connectThrough(entry, 'web.berlin:80');
    client.socket.destroy();
    assert.match(head, /^HTTP\/1\.1 200 .*Xylem-Via: entry, free, a1/s);
  }
});
