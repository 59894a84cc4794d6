import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrantBench } from '../testing/grants.ts';
import { networksSchema } from './schema.ts';

test('a DNS name with underscores is granted, unless a rule denies it in any spelling', async () => {
  const networks = networksSchema.parse([{ dnsSuffixes: ['My_corp.test.'], subnets: ['192.0.2.0/24'] }]);
  const bench = new GrantBench([], { networks, resolve: () => Promise.resolve(['192.0.2.5']) });
  const dial = { node: 'shop_db_1.my_corp.test', port: 80 };
  const allow = { networks: ['*.my_corp.test', '192.0.2.0/24'] };
  await bench.sign({ rules: [allow] });
  assert.equal((await bench.issue(dial)).kind, 'granted');
  await bench.sign({ rules: [allow, { deny: ['alice'], networks: ['SHOP_DB_1.my_corp.test.:80'] }] });
  for (const node of [dial.node, '192-0-2-5']) assert.equal((await bench.issue({ ...dial, node })).kind, 'refused');
});
