import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, test } from 'node:test';
import { STANDBY_CONNECTION } from '@xylem/connection';
import { LOGIN_NAMESPACE, formatSignedLogin, parseAllowedSigners } from '@xylem/pki/signers';
import { SshKeys } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { NOTHING_UNSAVED, identifySignerLine } from '../owner/unsaved.ts';
import { GrantBench } from '../testing/grants.ts';
import { grantToWire } from './wire.ts';

const keys = new SshKeys();
after(() => keys.close());
const KEY = keys.create('alice');
const ADDRESSES = {
  web: '10.0.0.5:80',
  twin: '10.0.0.5:22',
  named: 'web.lan:80',
  db: '10.0.0.6:80',
  local: '127.0.0.1:80',
  socket: 'unix:/run/app.sock',
};
const NODES = Object.entries(ADDRESSES).map(([name, address]) => ({ name, ports: [{ port: 80, address }] }));
const NETWORKS = [{ subnets: ['10.0.0.0/24'], dnsSuffixes: ['*.lan'], ports: [{ from: 1, to: 1_000 }] }];
const LOCKED = /^locked: .* is locked by its owner/;

function signed(changes = {}, afterwards = {}) {
  const login = { root: 'root', user: 'alice', key: 'k1', notAfterMs: Date.now() + 3_600_000, ...changes };
  const signature = keys.sign('alice', LOGIN_NAMESPACE, formatSignedLogin(login));
  return {
    isOnSealedLane: true,
    requester: { signed: { ...login, signature, presentedAtMs: Date.now(), ...afterwards } },
  };
}

async function setUp(resolve = () => Promise.resolve(['10.0.0.5'])) {
  const bench = new GrantBench(NODES, { networks: NETWORKS, resolve });
  await bench.sign({ rules: [{ nodes: ['*'], networks: ['10.0.0.0/24', '*.lan'] }], cutOpenConnections: false });
  rmSync(keys.path('site-closed'), { force: true });
  const [identity, signersFile] = [{ dir: keys.directory }, keys.write('signers', `alice ${KEY}\n`)];
  return {
    bench,
    lock: (more = {}) => bench.owner.reload({ identity, lock: { signersFile, ...more } }),
    close: (text = '') => (keys.write('site-closed', text), bench.owner.reload({ identity })),
    open: (node, more = {}) => bench.open({ node, port: 80, ...more }),
    async dial(node, more = {}) {
      const issued = await bench.issue({ node, port: 80, ...more });
      return issued.kind === 'granted' ? 'granted' : `${issued.reason}: ${issued.detail}`;
    },
  };
}

test('closing cuts connections whatever the policy says, and a timed opening ends by itself', async (t) => {
  const { bench, close, open, dial } = await setUp();
  const [web, db] = [await open('web'), await open('db')];
  const untilMs = Date.now() + 60_000;
  close(JSON.stringify({ open: [{ node: 'web', until: new Date(untilMs) }] }));
  assert.deepEqual([web.length, db.length, await dial('web')], [0, 1, 'granted']);
  for (const node of ['db', 'twin', '10-0-0-5']) assert.match(await dial(node), /^closed: .*closed by its owner/);
  assert.equal(grantToWire(await bench.issue({ node: 'web', port: 80 })).openUntilMs, BigInt(untilMs));
  assert.equal(bench.owner.findOpeningEnd('db'), undefined);
  t.mock.method(Date, 'now', () => untilMs);
  assert.match(await dial('web'), /^closed/);
  bench.owner.reload();
  assert.match(web.join(), /closed by its owner/);
});

test('a dial that was granted just before the site closed is cut', async () => {
  const { bench, close } = await setUp();
  const [issued, cuts] = [await bench.issue({ node: 'web', port: 80 }), []];
  close();
  bench.grants.hold('late', issued, { isSsh: () => false, cut: (detail) => cuts.push(detail) });
  assert.match(cuts.join(), /closed by its owner/);
});

test('a switch file that cannot be understood opens nothing', async () => {
  const { bench, close, dial } = await setUp();
  for (const text of ['{"open":[{}', '{"open":[{"nodes":["db"]}]}', '{"open":[{"until":"later"}]}']) {
    close(text);
    assert.match(await dial('web'), /^closed/);
    assert.match(bench.owner.state.problems.join(), /site-closed is malformed/);
  }
});

test('A235: a signature counts for no other deployment, user, key or expiry', async () => {
  const { lock, dial } = await setUp();
  lock({ signersFile: keys.write('anyone', `* ${KEY}`) });
  assert.equal(await dial('web', signed()), 'granted');
  for (const change of [{ root: 'other' }, { user: 'bob' }, { key: 'k2' }, { notAfterMs: Date.now() + 7_200_000 }])
    assert.match(await dial('web', signed({}, change)), /^locked: .*signature does not match/);
  assert.match(await dial('web', signed({ notAfterMs: Date.now() + 365 * 86_400_000 })), /more than 31 days/);
});

test('a signature does not replace the policy', async () => {
  const { bench, lock, dial } = await setUp();
  lock();
  await bench.sign({ rules: [] });
  assert.match(await dial('web', signed()), /^policy/);
});

test("A239: a lock covers the host's addresses and other nodes", async () => {
  const { bench, lock, open, dial } = await setUp();
  const names = ['web', 'twin', 'named', '10-0-0-5', 'other.lan', 'socket'];
  const cut = await Promise.all(names.map((name) => open(name)));
  const kept = [await open('db'), await open('twin', signed())];
  lock({ nodes: ['web', 'local'] });
  const resume = (connection) => ({ resume: { connection, agent: 'a1', attempt: 1, receivedBytes: 0n } });
  for (const name of names) {
    for (const purpose of [{}, { grantOnly: true }, resume(STANDBY_CONNECTION), resume(Buffer.alloc(16, 1))])
      assert.match(await dial(name, { isOnSealedLane: true, ...purpose }), LOCKED, name);
    assert.equal(await dial(name, signed()), 'granted');
  }
  assert.deepEqual([await dial('db'), await dial('10-0-0-6')], ['granted', 'granted']);
  await eventually(() => cut.every(({ length }) => length > 0));
  assert.deepEqual(kept, [[], []]);
  assert.deepEqual(['twin', 'socket', 'db'].map(bench.owner.describeNodes()), ['locked', 'locked', undefined]);
});

test('everything is locked while the host of a locked node is unknown', async () => {
  const { lock, dial } = await setUp(() => Promise.reject(new Error('timed out')));
  for (const name of ['named', 'removed']) {
    lock({ nodes: [name] });
    assert.match(await dial('db'), LOCKED);
  }
});

test('A241: a malformed or unreadable list of keys refuses everyone, and says why', async () => {
  const { bench, lock, open, dial } = await setUp();
  const faults = [
    [{ signersFile: keys.write('typo', `alice ${KEY}\nbob ssh-ed25519\n`) }, /typo, line 2: expected a public key/],
    [{ signersFile: keys.path('alice.pub') }, /line 1: the key has no user name/],
    [{ signersFile: keys.path('alice') }, /line 1: this is a private key/],
    [{ signersFile: keys.directory }, /it is a directory/],
    [{ revokedKeysFile: keys.path('missing') }, /missing cannot be read: no such file/],
  ];
  for (const [fault, cause] of faults) {
    lock();
    const cuts = await open('web', signed());
    lock(fault);
    for (const text of [cuts.join(), await dial('web', signed())])
      assert.match(text, /keys is malformed or unreadable/);
    assert.match(bench.owner.state.problems.join(), cause);
  }
});

test('editing the list cuts the connections of a removed key', async () => {
  const { bench, lock, open } = await setUp();
  lock();
  const cuts = await open('web', signed());
  keys.write('signers', `bob ${KEY}\n`);
  bench.owner.reload();
  assert.match(cuts.join(), /SHA256:\S+ is not listed for alice/);
});

test('a dial that the switch or the lock refuses causes no DNS query', async () => {
  const lookups = [];
  const { lock, close, dial } = await setUp((name) => (lookups.push(name), Promise.resolve(['10.0.0.5'])));
  for (const [restrict, names] of [
    [() => lock({ nodes: ['named'] }), ['named', 'web.lan']],
    [lock, ['named', 'secret.lan']],
    [close, ['named', 'secret.lan']],
  ]) {
    restrict();
    for (const name of names)
      for (const purpose of [{}, { grantOnly: true }]) assert.match(await dial(name, purpose), /by its owner/);
  }
  assert.deepEqual(lookups, []);
});

test('a site that closes while a dial waits takes no further step for it', async () => {
  const lookups = [];
  const waiting = await setUp((name) => (lookups.push(name), Promise.resolve(['10.0.0.5'])));
  await waiting.bench.sign({ rules: [] });
  waiting.bench.whileDialWaits = () => (waiting.close(), waiting.bench.sign({ rules: [{ networks: ['*.lan'] }] }));
  assert.match(await waiting.dial('secret.lan'), /^closed/);
  assert.deepEqual(lookups, []);

  const resolving = await setUp(() => (resolving.close(), Promise.resolve(['10.0.0.5'])));
  resolving.lock({ nodes: ['db'] });
  assert.match(await resolving.dial('named'), /^closed/);
});

test('unsaved restrictions cut connections, outlast a reload and prevent upgrades', async () => {
  const { bench, lock, open, dial } = await setUp();
  const removed = parseAllowedSigners(`alice ${KEY}`).map(identifySignerLine);
  lock();
  for (const [unsaved, cause] of [
    [{ isClosed: true }, /closed/],
    [{ revoked: KEY }, /is revoked/],
    [{ removed }, /is not listed/],
  ]) {
    const cuts = await open('web', signed());
    bench.owner.setUnsaved(Object.assign({}, NOTHING_UNSAVED, unsaved));
    assert.match(cuts.join(), cause);
    assert.throws(() => bench.owner.setUnsaved({ ...NOTHING_UNSAVED, revoked: 'typo' }), /expected a public key/);
    lock();
    assert.match(await dial('web', signed()), cause);
    assert.match(bench.owner.state.problems.join(), /will not outlast a restart/);
    assert.match(bench.owner.findUpgradeRefusal({ version: '9.0.0' }), /closed|would readmit a key/);
    bench.owner.setUnsaved(NOTHING_UNSAVED);
  }
});
