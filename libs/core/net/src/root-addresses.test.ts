import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { MAX_ROOT_ADDRESSES, ROOT_ADDRESSES_FILE, RootAddresses } from './root-addresses.ts';

function open(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-addresses-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return { directory, addresses: new RootAddresses(directory, 'a:1') };
}

test('a configured address is left only if the deployment has left it', (t) => {
  const { addresses } = open(t);
  addresses.learn({ revision: 1, current: ['b:1'], earlier: [] });
  assert.deepEqual([addresses.known, addresses.preferred], [['a:1', 'b:1'], []]);
  addresses.use('b:1');
  assert.deepEqual(addresses.preferred, ['a:1']);
  addresses.learn({ revision: 2, current: ['b:1'], earlier: ['a:1'] });
  addresses.learn({ revision: 3, current: ['b:1'], earlier: [] });
  assert.deepEqual([addresses.known, addresses.preferred], [['b:1', 'a:1'], []]);
});

test('a learned address is forgotten only after a current one has worked', (t) => {
  const { addresses } = open(t);
  addresses.learn({ revision: 1, current: ['b:1', 'c:1'], earlier: ['a:1'] });
  addresses.use('b:1');
  const list = { revision: 2, current: ['d:1'], earlier: [] };
  addresses.learn(list);
  assert.deepEqual(addresses.known, ['d:1', 'a:1', 'b:1', 'c:1']);
  assert.equal(addresses.learn(list), false);
  addresses.use('d:1');
  addresses.learn(list);
  assert.deepEqual(addresses.known, ['d:1', 'a:1']);
});

test('an older list adds addresses, but neither removes nor prefers any', (t) => {
  const { addresses } = open(t);
  addresses.learn({ revision: 2, current: ['b:1'], earlier: ['a:1'] });
  addresses.use('b:1');
  addresses.learn({ revision: 1, current: ['c:1'], earlier: ['b:1'] });
  assert.deepEqual([addresses.known, addresses.preferred], [['b:1', 'a:1', 'c:1'], []]);
});

test('any number of lists leaves a bounded set with the configured address and the one in use', (t) => {
  const { addresses } = open(t);
  addresses.use('b:1');
  for (let revision = 1; revision < 50; revision += 1) {
    const many = (name: string) => Array.from({ length: 99 }, (_, port) => `${name}${revision}:${port}`);
    addresses.learn({ revision, current: ['no address', ...many('new')], earlier: many('old') });
  }
  assert.equal(addresses.known.length, 3 * MAX_ROOT_ADDRESSES + 2);
  assert.deepEqual(
    addresses.known.filter((each) => !/^(?:new|old)/.test(each)),
    ['a:1', 'b:1'],
  );
});

test('a restart keeps the address in use, unless the owner has configured another', (t) => {
  const { addresses, directory } = open(t);
  addresses.learn({ revision: 1, current: ['b:1'], earlier: ['a:1'] });
  addresses.use('b:1');
  rmSync(directory, { recursive: true });
  assert.equal(addresses.save(), false);
  mkdirSync(directory);
  assert.equal(addresses.save(), true);
  assert.equal(new RootAddresses(directory, 'a:1').inUse, 'b:1');
  assert.equal(new RootAddresses(directory, 'c:1').inUse, 'c:1');
});

test('a restart keeps the revision, and an unchanged list is not written again', (t) => {
  const { addresses, directory } = open(t);
  addresses.learn({ revision: 3, current: ['b:1'], earlier: [] });
  addresses.save();
  const restarted = new RootAddresses(directory);
  rmSync(directory, { recursive: true });
  assert.deepEqual([restarted.learn({ revision: 2, current: [], earlier: [] }), restarted.save()], [false, true]);
});

test('a damaged file leaves the configured address', (t) => {
  const { directory } = open(t);
  for (const text of ['', 'null', '[]', '{"configured":"a:1","inUse":"?","current":7,"earlier":[null]}']) {
    writeFileSync(join(directory, ROOT_ADDRESSES_FILE), text);
    assert.deepEqual(new RootAddresses(directory, 'a:1').known, ['a:1'], text);
  }
});
