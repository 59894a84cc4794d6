import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, admin } from '@xylem/wire/admin';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { embedded } from '../../testing/world.ts';

const host = 'wiki.example.com';

async function open(t) {
  const bench = await openResourceBench(t, await embedded(t));
  await bench.putUser('bob');
  await bench.setPolicy(`apps: { ${host}: 'web.home:80' }\nrules: []\n`);
  return bench.call;
}

test('a reviewed edit of an app is stored only if the policy is unchanged, and the app still exists', async (t) => {
  const call = await open(t);
  const app = { host, openTo: ['bob'], isUpdate: true };
  const edit = (more) => call(AdminService.editPolicy, admin.EditPolicyRequest.fromPartial({ app, ...more }));
  const { access, baseVersion } = await edit({ checkOnly: true });
  assert.deepEqual(
    access.map(({ subject, kind }) => `${subject} ${kind}`),
    ['user:bob gains'],
  );
  const { users, policyVersion } = await call(AdminService.getApp, { host });
  assert.deepEqual([users, policyVersion], [[], baseVersion]);
  await assert.rejects(edit({ role: { subject: 'bob', role: 'admin' } }), /exactly one/);
  await edit({ app: { host, upstream: 'web.home:81', isUpdate: true } });
  await assert.rejects(edit({ expectedVersion: baseVersion }), /out of date/);
  await edit({ expectedVersion: baseVersion + 1n });
  assert.deepEqual((await call(AdminService.getApp, { host })).users, ['bob']);
  await call(AdminService.removeApp, { host });
  await assert.rejects(edit({}), /no app/);
});

test('redirect addresses are replaced only if they are the expected ones', async (t) => {
  const call = await open(t);
  const put = (more) => call(AdminService.putOpenIdClient, admin.PutOpenIdClientRequest.fromPartial({ host, ...more }));
  const { client } = await put({ redirectUris: ['/a', '/b'] });
  const update = { isUpdate: true, expectedRedirectUris: client.redirectUris.join(' ') };
  await put({ ...update, redirectUris: ['/a'] });
  await assert.rejects(put({ ...update, redirectUris: ['/a', '/b', '/c'] }), /someone else has changed/);
});
