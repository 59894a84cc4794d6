import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { MAX_ROOT_ADDRESSES } from '@xylem/net';
import { NO_ADDRESSES } from '../../store/records/public-address-record.ts';
import { addRetiredAddress } from '../../store/records/public-address-record.ts';
import { PublicAddresses } from './public-addresses.ts';

function createDeployment(text?: string) {
  const audited: string[] = [];
  const store = {
    read: async (key, decode) => ({ key, record: text && decode(text) }),
    list: async () => [],
    commit: async ({ steps }) => Boolean((text = steps[0].value)),
  };
  const audit = { commit: ({ kind, details }) => audited.push(details?.isEarlier ? `${kind} earlier` : kind) };
  return { store, audited, registry: (root?: string, id = 'r1') => new PublicAddresses(store, audit, { id, root }) };
}

test('an address goes from current to earlier to retired, and only a change raises the revision', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: 100 });
  const { registry, audited } = createDeployment();
  const admin = registry();
  for (const [step, lists, expectedRevision, event = ''] of [
    [() => admin.recordRoot(), '||', 0],
    [() => registry('a:1').recordRoot(), 'a:1||', 100],
    [() => registry('a:1').recordRoot(), 'a:1||', 100],
    [() => admin.recordRoot(), 'a:1||', 100],
    [() => admin.add('b:1', false), 'a:1,b:1||', 101, 'address.added'],
    [() => admin.add('b:1', false), 'a:1,b:1||', 101],
    [() => admin.add('c:1', false), 'a:1,b:1,c:1||', 102, 'address.added'],
    [() => registry('b:1').recordRoot(), 'b:1,c:1|a:1|', 103, 'address.added'],
    [() => registry('a:1').recordRoot(), 'a:1,c:1|b:1|', 104, 'address.added'],
    [() => admin.add('c:1', true), 'a:1|c:1,b:1|', 105, 'address.added earlier'],
    [() => admin.remove('b:1'), 'a:1|c:1|b:1', 106, 'address.removed'],
    [() => admin.remove('b:1'), 'a:1|c:1|b:1', 106],
    [() => registry('b:1', 'r2').recordRoot(), 'a:1,b:1|c:1|', 107],
    [() => admin.remove('a:1'), 'b:1|c:1|a:1', 108, 'address.removed'],
  ]) {
    await step();
    const { current, earlier, retired, revision } = await admin.read();
    const seen = [[current, earlier, retired].join('|'), revision, audited.splice(0).join()];
    assert.deepEqual(seen, [lists, expectedRevision, event], String(step));
  }
  assert.deepEqual([await admin.remove('c:1'), await admin.remove('c:1')], [true, false]);
});

test("a malformed address and the server's own are refused, and every list is bounded", async () => {
  const retired = Array.from({ length: 65 }, (_, index) => `gone:${index}`).reduce(addRetiredAddress, undefined);
  const addresses = createDeployment(retired).registry('a:1');
  assert.equal((await addresses.read()).retired.length, 64);
  for (const text of ['no address', 'b:0']) await assert.rejects(addresses.add(text, false), /invalid address/);
  await assert.rejects(addresses.remove('a:1'), /address of this server/);
  for (let port = 1; port <= MAX_ROOT_ADDRESSES; port += 1) await addresses.add(`new:${port}`, false);
  await assert.rejects(addresses.add('b:1', false), /already has 8/);
  for (let port = 1; port <= MAX_ROOT_ADDRESSES + 1; port += 1) await addresses.add(`old:${port}`, true);
  const lists = await addresses.read();
  assert.deepEqual([lists.earlier.length, lists.retired.length, lists.retired[0]], [MAX_ROOT_ADDRESSES, 64, 'old:1']);
});

test('a registry retries recording its address until it is closed', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  for (const isClosed of [false, true]) {
    const { registry, store } = createDeployment();
    const addresses = registry('a:1');
    t.mock.method(store, 'commit', () => Promise.reject(new Error('down')), { times: 1 });
    await addresses.recordRoot();
    if (isClosed) addresses.close();
    t.mock.timers.tick(10_000);
    await settle();
    assert.deepEqual((await addresses.read()).current, isClosed ? [] : ['a:1']);
  }
});

test("a drill announces nothing, and a copy withholds its original's addresses", () => {
  const text = JSON.stringify({ ...NO_ADDRESSES, roots: { r1: 'copy:1' }, announced: ['new:1'], earlier: ['old:1'] });
  const store = { mirror: { get: () => text } };
  for (const [settings, expected] of [
    [{}, 'copy:1,new:1|old:1'],
    [{ drill: true }, '|'],
    [{ listWithheld: () => ['new:1', 'old:1'] }, 'copy:1|'],
  ]) {
    const { current, earlier } = new PublicAddresses(store, undefined, { id: 'r1', ...settings }).mirrored;
    assert.equal([current, earlier].join('|'), expected);
  }
});

test('the name of a publication cannot become a current address', async () => {
  const { store, registry } = createDeployment();
  const published = [{ at: 'blog.example', leaf: 'home', node: 'web', port: 80 }];
  store.list = async () => [{ record: { name: 'alice', published } }];
  for (const address of ['blog.example:443', 'Blog.example.:443'])
    await assert.rejects(registry().add(address, false), /published by alice/);
  await registry().add('blog.example:443', true);
});
