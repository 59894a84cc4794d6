import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, admin } from '@xylem/wire/admin';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { embedded } from '../../testing/world.ts';

const POLICY = 'admins: [ada]\nrules: []\n';
const grant = { subject: 'bob', sites: ['berlin'], nodes: ['web:22'] };

async function open(t) {
  const bench = await openResourceBench(t, await embedded(t));
  for (const name of ['ada', 'bob']) await bench.putUser(name);
  await bench.setPolicy(POLICY);
  const edit = (request) => bench.call(AdminService.editPolicy, admin.EditPolicyRequest.fromPartial(request));
  return { bench, edit, read: async () => (await bench.call(AdminService.getPolicy, { version: 0n })).yaml };
}

test('a reviewed edit is stored only if nobody has changed the policy since the review', async (t) => {
  const { edit, read } = await open(t);
  const review = await edit({ grant, checkOnly: true });
  assert.deepEqual(
    review.access.map(({ subject, kind }) => `${subject} ${kind}`),
    ['user:bob gains'],
  );
  assert.equal(await read(), POLICY);
  await edit({ role: { subject: 'bob', role: 'auditor' } });
  await assert.rejects(edit({ grant, expectedVersion: review.baseVersion }), /out of date/);
  const { version } = await edit({ grant, expectedVersion: review.baseVersion + 1n });
  assert.equal(version, 3n);
  assert.match(await read(), /bob-berlin.*auditors/s);
});

test('the last administrator is removed only by force', async (t) => {
  const { edit, read } = await open(t);
  const role = { subject: 'ada', role: 'auditor' };
  await edit({ role: { subject: 'user:nobody-yet', role: 'admin' } });
  await assert.rejects(edit({ role }), /no administrator would remain/);
  await edit({ role: { ...role, force: true } });
  assert.match(await read(), /^admins: \["user:nobody-yet"\]/);
});

test('an administrator who cannot sign in does not count', async (t) => {
  const { bench, edit } = await open(t);
  await bench.putUser('ghost', {});
  await bench.call(AdminService.inviteUser, admin.InviteUserRequest.fromPartial({ name: 'guest' }));
  for (const subject of ['ghost', 'guest']) await edit({ role: { subject, role: 'admin' } });
  const { warnings } = await bench.call(AdminService.checkUserChange, { name: 'ada', deactivate: true, groups: [] });
  assert.match(warnings.join(), /ada is the last administrator/);
  await assert.rejects(edit({ role: { subject: 'ada', role: 'none' } }), /no administrator would remain/);
});

test('a policy text that loses its last administrator says so', async (t) => {
  const { bench } = await open(t);
  await bench.call(AdminService.inviteUser, admin.InviteUserRequest.fromPartial({ name: 'guest' }));
  for (const admins of ['adda', 'guest', '', 'bob']) {
    const request = { yaml: POLICY.replace('ada', admins), expectedVersion: 1n, checkOnly: true };
    const { warnings } = await bench.call(AdminService.setPolicy, request);
    assert.equal(warnings.join().includes('no administrator remains'), admins !== 'bob', admins);
  }
});

test('taking a role warns if a group still gives it, or if there is no such user', async (t) => {
  const { bench, edit } = await open(t);
  const yaml = 'groups: { ops: [ada], audit: [bob] }\nadmins: [ada, group:ops]\nauditors: [group:audit]\nrules: []\n';
  await bench.call(AdminService.setPolicy, { yaml, expectedVersion: 1n, checkOnly: false });
  for (const [subject, role, expected] of [
    ['ada', 'auditor', /remains an administrator/],
    ['bob', 'none', /remains an auditor/],
    ['bbo', 'none', /no user bbo/],
    ['bob', 'auditor', /^$/],
    ['group:audit', 'none', /^$/],
  ])
    assert.match((await edit({ role: { subject, role }, checkOnly: true })).warnings.join(), expected);
});

test('where files manage the policy, an edit returns the lines to commit', async (t) => {
  const { bench, edit, read } = await open(t);
  await bench.apply(JSON.stringify({ kind: 'Policy', text: POLICY }));
  const { version, managedBy, lines } = await edit({ grant });
  assert.deepEqual([version, managedBy !== '', await read()], [0n, true, POLICY]);
  assert.match(lines.join('\n'), /^\+.*name: bob-berlin/m);
});
