import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { ACCESS_REQUESTS_PATH } from '@xylem/api';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { openRestoreBench } from '../../testing/restore-bench.ts';
import { STORES } from '../../testing/world.ts';

test('receivers are validated and limited, and a restore does not revive a removed one', async (t) => {
  const bench = await openRestoreBench(
    t,
    STORES.find(({ name }) => name === 'etcd'),
  );
  const add = (name: string, fields = {}) =>
    bench.r1.call(
      AdminService.addReceiver,
      admin.AddReceiverRequest.fromPartial({ name, url: 'http://127.0.0.1:1/s3cret', only: 'requests', ...fields }),
    );
  const urls = ['s3cret', 'http://a.invalid/s3cret', 'http://u:s3cret@a.invalid', 'https://a.invalid/\ns3cret'];
  const mistakes = [
    ...urls.map((url) => ({ url })),
    { url: 'https://ntfy.invalid' },
    { url: 'https://u:s3cret@ntfy.invalid/topic', secret: 's3cret' },
    { url: 'ftp://a.invalid/s3cret', allowHttp: true },
    { name: 'a/s3cret' },
    { format: 's3cret' },
    { only: 's3cret' },
    { secret: 's3cret\r\nx: y' },
  ];
  for (const fields of mistakes)
    await assert.rejects(
      add('bad', fields),
      ({ message }) => /invalid .*; use /.test(message) && !message.includes('s3cret'),
    );
  assert.equal((await add('kept', { url: 'https://ntfy.invalid/s3cret' })).receiver.format, 'ntfy');
  await assert.rejects(add('kept'), /already exists/);
  await add('removed', { url: 'http://a.invalid/s3cret', allowHttp: true });
  await add('replaced');
  const backup = await bench.r1.takeBackup();
  for (const name of ['removed', 'replaced']) await bench.r2.call(AdminService.removeReceiver, { name });
  await add('replaced');
  await bench.stop();

  const restored = await bench.restore(backup, [bench.logs]);
  const { receivers } = await restored.call(AdminService.listReceivers, {});
  assert.deepEqual(
    receivers.map(({ name }) => name),
    ['kept'],
  );
  assert.deepEqual(
    restored.report.lost.map((loss) => loss.text),
    ['notification receiver replaced was added'],
  );

  const request = admin.AddReceiverRequest.fromPartial({ url: 'http://127.0.0.1:1/', only: 'requests' });
  const outcomes = await Promise.allSettled(
    Array.from({ length: 20 }, (_, index) =>
      restored.call(AdminService.addReceiver, { ...request, name: `r${index}` }),
    ),
  );
  assert.equal(outcomes.filter(({ reason }) => /limit of 16/.test(reason)).length, 5);
});

test('a notification about an access request outlasts the registry that could not deliver it', async (t) => {
  const { r1, r2 } = await openRestoreBench(t, STORES[0]);
  const bodies: string[] = [];
  const webhook = createServer((request, response) => {
    // The first delivery gets no answer.
    void text(request).then((body) => bodies.push(body) > 1 && response.end());
  });
  t.after(() => webhook.close().closeAllConnections());
  await once(webhook.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${webhook.address().port}/`;
  await r1.call(
    AdminService.addReceiver,
    admin.AddReceiverRequest.fromPartial({ name: 'chat', url, only: 'requests' }),
  );
  const yaml = `rules: [{ name: ask, allow: [ada], leaves: [berlin], nodes: [db], requestable: { approvers: [bob], maxDuration: 2h } }]`;
  await r1.call(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: false });
  await r1.putUser('ada');
  const command = { action: 'request', target: 'db.berlin', duration: '1h', reason: 'work' };
  await r1.send(ACCESS_REQUESTS_PATH, { accessToken: (await r1.logIn('ada')).accessToken, command });
  await eventually('the first delivery', () => bodies.length > 0);
  await r1.registry.kill();
  await r2.registry.services.receivers.outbox.sweep(Date.now() + 60_000);
  await eventually('the second delivery', () => bodies.length > 1);
  assert.match(bodies[1], /requests .*db\.berlin/);
});

test('a receiver gets nothing once the administrator who added it has left', async (t) => {
  const { r1 } = await openRestoreBench(t, STORES[0]);
  const { receivers, activePolicy } = r1.registry.services;
  const yaml = `admins: ['group:ops', external]`;
  await r1.call(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: false });
  const promote = () => r1.putUser('ada', { groups: ['ops'], password: 'correct horse' });
  await promote();
  const request = admin.AddReceiverRequest.fromPartial({ url: 'http://127.0.0.1:1/', only: 'requests' });
  await r1.call(AdminService.addReceiver, { ...request, name: 'chat' });
  await receivers.add({ ...request, name: 'pager' }, 'user/external');
  await receivers.add({ ...request, name: 'phone' }, 'user/ada');
  for (const [change, cause] of [
    [() => undefined, undefined],
    [() => r1.putUser('ada', { groups: [] }), /no longer an administrator/],
    [promote, undefined],
    [() => r1.putUser('ada', { disabled: true }), /is disabled/],
    [() => r1.call(AdminService.removeUser, { name: 'ada' }), /was removed/],
    [promote, /was removed/],
  ]) {
    await change();
    await activePolicy.catchUp();
    const names = receivers.subscribedTo('requests').map(({ name }) => name);
    assert.deepEqual(names, cause ? ['chat', 'pager'] : ['chat', 'pager', 'phone'], String(cause));
    assert.match(receivers.listWarnings()[0]?.detail ?? '', cause ?? /^$/);
  }
  assert.match((await receivers.test('phone')).failure, /was removed/);
});
