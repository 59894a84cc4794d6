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

test('a denied address is never dialled, however many addresses the name has', async () => {
  const addresses = Array.from({ length: 20 }, (_, index) => `192.0.2.${index + 1}`);
  const networks = networksSchema.parse([{ dnsSuffixes: ['corp.test'], subnets: ['192.0.2.0/24'] }]);
  const nodes = [{ name: 'pool', ports: [{ port: 80, address: 'pool.corp.test:80' }] }];
  const bench = new GrantBench(nodes, { networks, resolve: () => Promise.resolve(addresses) });
  const allow = [{ networks: ['*.corp.test', '192.0.2.0/24'] }, { nodes: ['pool'] }];
  for (const [denied, node, dialled] of [
    ['192.0.2.16', 'pool', 'refused'],
    ['192.0.2.16', 'pool.corp.test', 'refused'],
    ['192.0.2.17', 'pool', addresses.slice(0, 16)],
    ['192.0.2.17', 'pool.corp.test', addresses.slice(0, 16)],
    ['pool.corp.test', '192-0-2-20', 'refused'],
  ] as const) {
    await bench.sign({ rules: [...allow, { deny: ['alice'], networks: [denied] }] });
    const result = await bench.issue({ node, port: 80 });
    assert.deepEqual(
      result.kind === 'granted' ? result.host.address.resolved : result.kind,
      dialled,
      `${denied} ${node}`,
    );
  }
});
