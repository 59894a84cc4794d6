import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService, admin } from '@xylem/wire/admin';
import { adminChannel } from '../../testing/enrolment.ts';
import { openUserBench } from '../../testing/user-bench.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

const COUNT = 24;
const DEADLINE_MS = 120_000;

test('parallel edits of one record all succeed, through two registries', async (t) => {
  const [store, dataDir] = [await embedded(t), await createTempDir(t)];
  const first = await openUserBench(t, store);
  const second = adminChannel(t, await startRegistryWithCa(t, 'r2', store, { dataDir }), dataDir);
  await first.putUser('alice');
  await first.setPolicy('admins: [alice]\nrules: []\n');
  const inParallel = (send: (call: typeof first.call, n: number) => Promise<unknown>): Promise<unknown> =>
    Promise.all(
      Array.from({ length: COUNT }, (_, n) =>
        send((method, request) => (n % 2 ? first.call : second.unary.bind(second))(method, request, DEADLINE_MS), n),
      ),
    );

  await inParallel(async (call, n) => {
    const grant = { subject: 'alice', sites: ['berlin'], nodes: [`n${n}:22`] };
    await call(AdminService.editPolicy, admin.EditPolicyRequest.fromPartial({ grant }));
    const app = { host: `a${n}.example.com`, upstream: `web.berlin:${8_000 + n}` };
    await call(AdminService.putApp, admin.PutAppRequest.fromPartial(app));
  });
  const { version, yaml } = await first.call(AdminService.getPolicy, { version: 0n });
  assert.deepEqual([Number(version), yaml.match(/n\d+:22|a\d+\.example/g)?.length], [1 + 2 * COUNT, 2 * COUNT]);

  await inParallel((call, n) =>
    call(AdminService.updateUser, admin.UpdateUserRequest.fromPartial({ name: 'alice', addGroups: [`g${n}`] })),
  );
  assert.equal((await first.findUser('alice'))?.groups.length, COUNT);

  const label = (node: string): admin.UpdateLabelsRequest => ({ leaf: 'berlin', node, set: ['env=prod'], remove: [] });
  await inParallel((call, n) => call(AdminService.updateLabels, label(`n${n}`)));
  assert.equal((await first.call(AdminService.updateLabels, label('n0'))).site?.nodes.length, COUNT);

  await inParallel((call, n) => call(AdminService.putUser, admin.PutUserRequest.fromPartial({ name: `u${n}` })));
  await inParallel((call, n) => call(AdminService.removeUser, { name: `u${n}` }));
});
