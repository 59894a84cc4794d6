import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AdminService } from '@xylem/wire/admin';
import { listChanges, openResourceBench } from '../testing/resource-bench.ts';
import { embedded } from '../testing/world.ts';

test('a policy without content is refused, and an explicit empty one is stored', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const set = (yaml) => bench.call(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: false });
  for (const yaml of ['', ' \r\n\t', '\ufeff', '# rules: []\n', '--- # start\n...\n', 'null\n', '--- ~'])
    assert.match((await set(yaml)).problems.join(), /the policy is empty.*"rules: \[\]"/, yaml);
  assert.equal((await set('# Nobody.\nrules: [] # on purpose')).version, 1n);
});

test('an empty file does not prune every user', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  const files = (text) => [
    { path: 'policy.yaml', text: 'rules: []' },
    { path: 'users.yaml', text },
  ];
  await bench.apply(files(''), { prune: true });
  await bench.apply(files('kind: User\nname: alice'));
  const replaced = await bench.apply([...files('kind: User\nname: bob'), { path: 'spare.yaml', text: '' }], {
    prune: true,
  });
  assert.deepEqual(listChanges(replaced), ['remove User alice', 'create User bob']);
  assert.match(replaced.warnings[0], /^spare.yaml is empty/);
  const { accepted, plan } = await bench.tryApply(files('---\n'), { prune: true });
  assert.deepEqual([accepted, plan.problems[0].path], [false, 'users.yaml']);
  assert.deepEqual(listChanges(await bench.apply(files('# No users.'), { prune: true })), ['remove User bob']);
});
