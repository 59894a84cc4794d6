import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createUnknownIdentity, encodeRecord, identityKey, inventoryKey } from '@xylem/pki';
import { listJoinedSites } from './joined-agents.ts';
import { StoreMirror } from '../../store/mirror.ts';
import { readAgentPage, scanOfferedNodes } from './inventory-listing.ts';
import { RegistryInventory, describeKnownAgent, listUnsupportedAgents } from './inventory.ts';
import { RECENT_RESTORE_KEY } from './unknown-agents.ts';

const nameOf = (leaf, agent) => `leaf/${leaf}/agent/${agent}`;
const identity = (leaf, agent, modRevision = 1n, change = {}) => ({
  key: identityKey(nameOf(leaf, agent)),
  value: encodeRecord({ ...createUnknownIdentity(nameOf(leaf, agent), 1), ...change }),
  modRevision,
});
const entry = (leaf, agent, modRevision = 1n) => ({
  key: inventoryKey(nameOf(leaf, agent)),
  value: JSON.stringify({ leaf, agent, nodes: [], seenAtMs: 1, proxy: 'p1', detail: '' }),
  modRevision,
});

async function load(kvs) {
  const mirror = new StoreMirror({ list: async () => ({ kvs, revision: 9n }), openWatch() {}, onLost() {} });
  mirror.start();
  await new Promise((resolve) => mirror.onChange(resolve));
  return mirror;
}

const FLEET = [
  identity('a', 'a1'),
  entry('a', 'a1', 5n),
  identity('a', 'a2', 6n),
  identity('a-b', 'b1'),
  entry('a-b', 'b1'),
  entry('gone', 'g1', 7n),
  identity('r', 'r1', 8n, { revoked: { atMs: 1, reason: '' } }),
  entry('r', 'r1'),
];

test('a request gets its site or its changes, in pages of any size', async () => {
  const mirror = await load(FLEET);
  for (const [request, expected, total] of [
    [{}, 'b1 a1 a2 leaf/r/agent/r1', 4],
    [{ leaf: 'a' }, 'a1 a2', 2],
    [{ leaf: 'gone' }, '', 0],
    [{ changedAfter: 4n }, 'a1 a2 leaf/r/agent/r1', 4],
    [{ changedAfter: 6n }, 'leaf/r/agent/r1', 4],
  ]) {
    for (const pageSize of [1, 2, 10]) {
      const names = [];
      let pageToken = '';
      do {
        const { agents, page } = readAgentPage(mirror, { ...request, pageSize, pageToken });
        assert.deepEqual([agents.length <= pageSize, page.total, page.revision], [true, total, 9n]);
        names.push(...agents.map(({ agent }) => agent), ...page.revoked);
        pageToken = page.nextPageToken;
      } while (pageToken !== '');
      assert.equal(names.join(' '), expected);
    }
  }
});

test('only agents that have joined and are not revoked count for sites and nodes', async () => {
  const mirror = await load(FLEET);
  assert.deepEqual([...listJoinedSites(mirror)], ['a-b', 'a']);
  assert.deepEqual(
    [...scanOfferedNodes(mirror, (leaf) => leaf !== 'a-b')].map(({ agent }) => agent),
    ['a1'],
  );
});

test('in a fleet of more than 20,000, only invented agents meet a limit', async () => {
  const invented = Array.from({ length: 19_999 }, (_, index) => identity(`i${index}`, 'a', 1n, { issuedAtMs: 0 }));
  const joined = ['j1', 'j2', 'j3'].map((leaf) => identity(leaf, 'a'));
  const mirror = await load([...invented, ...joined, { key: RECENT_RESTORE_KEY, value: '' }]);
  const written = [];
  const commit = async ({ steps }) => written.push(...steps.map(({ key }) => key)) > 0;
  const reports = ['j1', 'new1', 'new2'].map((leaf) => ({ leaf, agent: 'a', nodes: [], absentMs: 0n, detail: '' }));
  await new RegistryInventory({ mirror, commit }).report('p1', reports);
  assert.deepEqual(written, [identity('new1', 'a').key, entry('j1', 'a').key, entry('new1', 'a').key]);
});

const INSTALLATION = { installedVersion: '0.7.0', capabilities: ['app-rules'], acceptsUpgrades: true };
const withFields = (kv, fields) => ({ ...kv, value: JSON.stringify({ ...JSON.parse(kv.value), ...fields }) });

test("an agent's version is written only when it changes, and outlasts reports that lack it", async () => {
  const software = { version: '0.8.0', ...INSTALLATION };
  const mirror = await load([identity('a', 'a1'), withFields(entry('a', 'a1'), { software })]);
  const lost = { absentMs: 1n, detail: 'lost' };
  for (const [report, expected] of [
    [{ version: '0.8.0', installation: INSTALLATION }, []],
    [{}, []],
    [{ version: '\u001b[2J', installation: INSTALLATION }, []],
    [lost, [software]],
    [{ version: '0.9.0', installation: INSTALLATION }, [{ ...software, version: '0.9.0' }]],
    [
      { version: '0.8.0', installation: { ...INSTALLATION, acceptsUpgrades: false } },
      [{ ...software, acceptsUpgrades: false }],
    ],
  ]) {
    const written = [];
    const commit = async ({ steps }) => written.push(...steps.map(({ value }) => JSON.parse(value).software));
    const agent = { leaf: 'a', agent: 'a1', nodes: [], absentMs: 0n, detail: '', ...(report as object) };
    await new RegistryInventory({ mirror, commit }).report('p1', [agent]);
    assert.deepEqual(written, expected);
  }
  const listed = describeKnownAgent(mirror, createUnknownIdentity(nameOf('a', 'a1'), 1));
  assert.deepEqual([listed.version, listed.installation], ['0.8.0', INSTALLATION]);
  const [shownToUsers] = readAgentPage(mirror, {}).agents;
  assert.deepEqual([shownToUsers.version, shownToUsers.installation], ['0.8.0', undefined]);
});

test('addresses and failed checks go only to a root proxy that asks for them', async () => {
  const failedAppChecks = { checks: [{ node: 'wiki', port: 80, outcome: 'refused' }] };
  const addresses = { hosts: [], machineAddresses: ['10-0-0-5'], failedAppChecks };
  const plain = entry('a', 'a1');
  const mirror = await load([
    identity('a', 'a1'),
    { ...plain, value: JSON.stringify({ ...JSON.parse(plain.value), addresses }) },
  ]);
  assert.deepEqual(readAgentPage(mirror, { includesAddresses: true }).agents[0].storedAddresses, addresses);
  assert.equal(readAgentPage(mirror, {}).agents[0].storedAddresses, undefined);
});

test('agents below the support window are found, also in entries without a version', async () => {
  const stored = {
    old: { software: { version: '0.6.0', ...INSTALLATION } },
    supported: { software: { version: '0.7.0', ...INSTALLATION } },
    'old-unversioned': {},
    'supported-unversioned': { addresses: { hosts: [], machineAddresses: [], enforcesAppRules: true } },
  };
  const kvs = Object.entries(stored).flatMap(([name, fields]) => [
    identity('s', name),
    withFields(entry('s', name), fields),
  ]);
  const mirror = await load([...kvs, identity('s', 'never-connected'), ...FLEET.slice(-2)]);
  assert.deepEqual(listUnsupportedAgents(mirror), ['s/old', 's/old-unversioned']);
});
