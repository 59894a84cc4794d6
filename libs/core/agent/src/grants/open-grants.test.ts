import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { setImmediate as turnOver } from 'node:timers/promises';
import { publicationLoginId } from '@xylem/api';
import { networksSchema } from '../networks/schema.ts';
import { GrantBench } from '../testing/grants.ts';
import { grantToWire } from './wire.ts';

const HOUR_MS = 3_600_000;
const NODES = [{ name: 'db', ports: [22, 5432].map((port) => ({ port, address: `10.9.0.5:${port}` })) }];
const DB = { nodes: ['db'] };
const SSH = { node: 'db', port: 22 };
const KEEPS_OPEN = { cutOpenConnections: false };
const VERIFIED = { requester: { mfaAtMs: Date.now() + 1_000 } };

/** A login that a root proxy makes with a certificate, as for a web terminal. */
function asAccount(login: string, certificate = 'certificate') {
  const userRequest = { wantsHostKey: true, sshLogin: { login, certificate } };
  return { ...SSH, userRequest, requester: { ...VERIFIED.requester, proxy: 'p1' } };
}

function createBench(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const bench = new GrantBench(NODES);
  const advance = (ms: number): void => {
    bench.clock.elapsedMs += ms;
    t.mock.timers.tick(ms);
  };
  const until = (ms: number, keys: object = {}) => ({ ...DB, until: bench.after(ms), ...keys });
  return { bench, advance, until };
}

test('a connection is cut at expiry without a fresh policy, even if the clock is set back', async (t) => {
  const { bench, advance, until } = createBench(t);
  await bench.sign({ rules: [until(HOUR_MS)], ...KEEPS_OPEN });
  const cuts = await bench.open(SSH);
  bench.clock.offsetMs = -HOUR_MS;
  advance(HOUR_MS - 1);
  assert.deepEqual(cuts, []);
  advance(1);
  const end = bench.after(HOUR_MS).replace('.000', '');
  assert.deepEqual(cuts, [`temporary access to db.berlin:22 ended at ${end}, when it expired`]);
});

test('a later approval keeps the connection open until it is revoked', async (t) => {
  const { bench, advance, until } = createBench(t);
  await bench.sign({ rules: [until(1_000)], ...KEEPS_OPEN });
  const cuts = await bench.open(SSH);
  await bench.sign({ rules: [until(1_000), until(HOUR_MS)], ...KEEPS_OPEN });
  advance(2_000);
  assert.equal(cuts.length, 0);
  await bench.sign({ rules: [until(1_000)], ...KEEPS_OPEN });
  assert.equal(cuts.length, 1);
  assert.match(cuts[0], /, when it was revoked or the policy changed$/);
});

test('without cutOpenConnections, permanent access is cut only once its rule gains an expiry', async (t) => {
  const { bench, advance, until } = createBench(t);
  await bench.sign({ rules: [DB], ...KEEPS_OPEN });
  const cuts = await bench.open(SSH);
  await bench.sign({ rules: [], ...KEEPS_OPEN });
  advance(1_000);
  await bench.sign({ rules: [until(2_000)], ...KEEPS_OPEN });
  assert.equal(cuts.length, 0);
  advance(1_000);
  assert.equal(cuts.length, 1);
});

test("a user's own SSH client is cut when any account that it could have used expires", async (t) => {
  const { bench, advance, until } = createBench(t);
  await bench.sign({ rules: [DB], ...KEEPS_OPEN });
  const earlier = await bench.open(SSH);
  await bench.sign({ rules: [DB, until(2_000, { logins: ['root'] })], ...KEEPS_OPEN });
  const announced = await bench.open({ ...asAccount('alice'), requester: {} });
  advance(1_999);
  assert.equal(announced.length, 0);
  advance(1);
  assert.match(announced.join(), /temporary access to db\.berlin:22 as root ended/);
  assert.deepEqual(earlier, []);
});

test('a connection outlives a temporary rule whose logins a permanent rule also grants', async (t) => {
  const { bench, advance, until } = createBench(t);
  await bench.sign({ rules: [{ ...DB, logins: ['deploy', 'root'] }, until(1_000, { logins: ['root'] })] });
  const cuts = await bench.open(SSH);
  advance(HOUR_MS);
  assert.deepEqual(cuts, []);
});

test('A95: revoking temporary root closes only the root shell, although both rules have mfa and until', async (t) => {
  const { bench, until } = createBench(t);
  const contract = until(100 * HOUR_MS, { logins: ['deploy'], mfa: '10m' });
  await bench.sign({ rules: [contract, until(HOUR_MS, { logins: ['root'], mfa: '10m' })] });
  const [root, deploy] = [await bench.open(asAccount('root')), await bench.open(asAccount('deploy'))];
  const own = await bench.open({ ...SSH, ...VERIFIED });
  await bench.sign({ rules: [contract] });
  assert.deepEqual([root.length, own.length, deploy.length], [1, 1, 0]);
});

test('revoking a temporary rule with mfa cuts an SSH connection, even if the policy omits the accounts of users', async (t) => {
  const { bench, until } = createBench(t);
  const contract = until(100 * HOUR_MS, { mfa: '10m' });
  await bench.sign({ rules: [contract, until(HOUR_MS, { mfa: '10m' })], omitsUserLogins: true });
  const cuts = await bench.open(asAccount('root'));
  await bench.sign({ rules: [contract], omitsUserLogins: true });
  assert.match(cuts.join(), /under rule r1 ended/);
});

test('A94: removing an account closes the SSH connections that may use it, and no others', async () => {
  const bench = new GrantBench(NODES);
  await bench.sign({ rules: [{ ...DB, logins: ['deploy', 'root'] }] });
  const opened = [
    await bench.open(asAccount('root')),
    await bench.open(SSH),
    await bench.open(asAccount('deploy')),
    await bench.open(asAccount('guest', '')),
    await bench.open({ node: 'db', port: 5432 }, false),
  ];
  await bench.sign({ rules: [{ ...DB, logins: ['deploy'] }] });
  const closed = 'the policy no longer allows access to db.berlin:22 as root';
  const unknown = `${closed}, and this connection could have used that account; connect again to use another`;
  assert.deepEqual(opened, [[closed], [unknown], [], [], []]);
  const stale = await bench.issue(asAccount('root'));
  assert.equal(stale.kind === 'refused' && stale.reason, 'account-not-granted');
});

test("an account from the user's record is withdrawn like any other, but not by a policy that omits it", async () => {
  const bench = new GrantBench(NODES);
  await bench.sign({ rules: [DB], userLogins: ['asmith'] });
  const cuts = await bench.open(asAccount('asmith'));
  await bench.sign({ rules: [DB], omitsUserLogins: true });
  assert.deepEqual(cuts, []);
  await bench.sign({ rules: [DB] });
  assert.equal(cuts.length, 1);
});

test('the agent itself cuts a connection that a new rule denies by name or by address, or whose user is revoked', async () => {
  const deny = { deny: ['alice'] };
  const changes = [
    { rules: [] },
    { rules: [DB, { ...deny, networks: ['10.9.0.0/24'] }] },
    { rules: [DB, { seal: ['alice'], networks: ['10.9.0.0/24'] }] },
    { rules: [DB], revoked: new Map([['user/alice', Date.now() + HOUR_MS]]), ...KEEPS_OPEN },
  ];
  for (const change of changes) {
    const bench = new GrantBench(NODES);
    await bench.sign({ rules: [DB, { ...deny, networks: ['10.8.0.0/24'] }] });
    const cuts = await bench.open(SSH);
    await bench.sign(change);
    await turnOver();
    assert.equal(cuts.length, 1, JSON.stringify(change));
  }
});

test('another login resumes a connection only with a second factor of its own', async () => {
  const bench = new GrantBench(NODES);
  await bench.sign({ rules: [{ ...DB, mfa: '10m' }] });
  const resumed = await bench.issue({ ...SSH, ...VERIFIED });
  assert.ok(resumed.kind === 'granted');
  const resume = { connection: Buffer.alloc(16), agent: 'a1', attempt: 1, receivedBytes: 0n };
  const kinds = [{}, { login: 'l2' }, { login: 'l2', ...VERIFIED.requester }].map(
    async (requester) => (await bench.issue({ ...SSH, resume, resumed, requester })).kind,
  );
  assert.deepEqual(await Promise.all(kinds), ['granted', 'refused', 'granted']);
});

test("a grant names its rules and conditions, and reveals the host's address only for a root proxy's own login", async () => {
  const bench = new GrantBench(NODES);
  const approved = { ...DB, name: 'request-ab12', logins: ['root'], until: bench.after(HOUR_MS) };
  await bench.sign({ rules: [approved, { networks: ['10.9.0.0/24'], mfa: '10m' }] });
  const [own, terminal] = [await bench.issue({ ...SSH, ...VERIFIED }), await bench.issue(asAccount('root'))];
  assert.ok(own.kind === 'granted' && terminal.kind === 'granted');
  assert.deepEqual(grantToWire(own), {
    ...{ user: 'alice', login: 'l1', rules: ['request-ab12'], requests: ['ab12'], accounts: ['root'] },
    ...{
      kubernetesGroups: [],
      databaseRoles: [],
      mfaRule: 'r1',
      mfaMaxAgeMs: 600_000n,
      recordedBy: '',
      sealedBy: '',
      aliases: [],
    },
    untilMs: BigInt(bench.startMs + HOUR_MS),
  });
  assert.deepEqual(grantToWire(terminal).aliases, [{ name: '10-9-0-5', isNode: false, port: 22 }]);
});

test('a restricted name that cannot be resolved neither keeps a denied connection open nor refuses other ports', async () => {
  const resolve = () => Promise.reject(Object.assign(new Error('SERVFAIL'), { code: 'ESERVFAIL' }));
  const bench = new GrantBench(NODES, { resolve });
  const vault = (ports: string) => ({ deny: ['alice'], networks: [`vault.corp.example${ports}`] });
  await bench.sign({ rules: [DB] });
  const cuts = await bench.open(SSH);
  await bench.sign({ rules: [DB, vault(':8200')] });
  const terminal = await bench.issue(asAccount('alice'));
  assert.ok(terminal.kind === 'granted');
  assert.ok(
    grantToWire(terminal).aliases.some(({ name }) => name === 'vault.corp.example'),
    'forwards to 8200 are refused',
  );
  await bench.sign({ rules: [DB, vault('')] });
  assert.equal((await bench.issue(SSH)).kind, 'failed');
  assert.deepEqual(cuts, []);
  await bench.sign({ rules: [DB, vault(''), { deny: ['alice'], networks: ['10.9.0.0/24'] }] });
  await turnOver();
  assert.equal(cuts.length, 1);
});

test('a connection is cut when its node, port or address is withdrawn, whatever cutOpenConnections says', async () => {
  const bench = new GrantBench(NODES);
  await bench.sign({ rules: [DB], ...KEEPS_OPEN });
  const [ssh, sql] = [await bench.open(SSH), await bench.open({ node: 'db', port: 5432 })];
  bench.offer([
    { ...NODES[0], labels: { a: 'b' } },
    { name: 'web', ports: [{ port: 80, address: '10.9.0.6:80' }] },
  ]);
  assert.deepEqual([ssh, sql], [[], []]);
  bench.offer([{ name: 'db', ports: [{ port: 22, address: '10.9.0.5:22' }] }]);
  assert.deepEqual([ssh, sql], [[], ['the agent no longer offers db.berlin:5432']]);
  const connecting = await bench.issue(SSH);
  bench.offer([{ name: 'db', ports: [{ port: 22, address: '10.9.0.7:22' }] }]);
  assert.deepEqual(ssh, ["the agent's address for db.berlin:22 has changed; connect again"]);
  const late: string[] = [];
  bench.grants.hold('late', connecting, { isSsh: () => true, cut: (detail) => late.push(detail) });
  assert.deepEqual(late, ssh);
});

test('a forwarded connection is cut when its node becomes the Kubernetes API server', async () => {
  const node = { name: 'xylem-kubernetes', ports: [{ port: 443, address: '10.9.0.5:443' }] };
  const bench = new GrantBench([node]);
  await bench.sign({ rules: [{ ...DB, nodes: ['xylem-kubernetes'] }], ...KEEPS_OPEN });
  const cuts = await bench.open({ node: 'xylem-kubernetes', port: 443 });
  bench.offer([{ ...node, isCluster: true }]);
  assert.deepEqual(cuts, ["the agent's address for xylem-kubernetes.berlin:443 has changed; connect again"]);
});

test('a connection is cut when its part of a network is withdrawn', async () => {
  const offer = (subnet: string, ports = [22, 80]) =>
    networksSchema.parse([{ subnets: [subnet], dnsSuffixes: ['corp'], ports }]);
  const bench = new GrantBench([], { networks: offer('10.9.0.0/16'), resolve: async () => ['10.9.1.5'] });
  await bench.sign({ rules: [{ networks: ['10.9.0.0/16', '*.corp'] }] });
  const dials = [
    ['10-9-0-5', 22],
    ['10-9-0-5', 80],
    ['10-9-1-5', 22],
    ['git.corp', 22],
  ];
  const cuts = await Promise.all(dials.map(([node, port]) => bench.open({ node, port })));
  bench.offer([], offer('10.9.0.0/16', [22]));
  assert.deepEqual(
    cuts.map(({ length }) => length),
    [0, 1, 0, 0],
  );
  bench.offer([], offer('10.9.0.0/24', [22]));
  assert.deepEqual(
    cuts.map(({ length }) => length),
    [0, 1, 1, 1],
  );
});

test('a connection to an address is cut when a denied node is listed there', async () => {
  const networks = networksSchema.parse([{ subnets: ['10.9.0.0/24'] }]);
  const bench = new GrantBench([], { networks });
  await bench.sign({ rules: [{ networks: ['10.9.0.0/24'] }, { deny: ['alice'], ...DB }] });
  const cuts = await bench.open({ node: '10-9-0-5', port: 22 });
  bench.offer(NODES, networks);
  await turnOver();
  assert.equal(cuts.length, 1);
});

test('a grant with a request names the accounts that the request does not give', async () => {
  const bench = new GrantBench(NODES);
  const approved = { ...DB, name: 'request-ab12', logins: ['root', 'app'], until: bench.after(HOUR_MS) };
  await bench.sign({ rules: [approved, { ...DB, logins: ['deploy', 'app'] }] });
  const issued = await bench.issue(SSH);
  assert.ok(issued.kind === 'granted');
  assert.equal(grantToWire(issued).standingAccounts, 'deploy');
});

test("an mfa rule for the node's address closes the connections of visitors, and no others", async () => {
  const byAddress = { networks: ['10.9.0.0/24'], mfa: '10m' };
  for (const [requester, rule, keys, expected] of [
    [{ login: publicationLoginId('photos.example') }, byAddress, {}, 1],
    [{ login: publicationLoginId('photos.example') }, byAddress, KEEPS_OPEN, 0],
    [{ login: publicationLoginId('photos.example') }, { ...byAddress, networks: ['10.8.0.0/24'] }, {}, 0],
    [{}, byAddress, {}, 0],
  ]) {
    const bench = new GrantBench(NODES);
    await bench.sign({ rules: [DB], ...keys });
    const cuts = await bench.open({ node: 'db', port: 5432, requester }, false);
    await bench.sign({ rules: [DB, rule], ...keys });
    // This dial looks the node's address up after the open connection has done so.
    await bench.issue({ node: 'db', port: 5432 });
    await turnOver();
    assert.equal(cuts.length, expected, JSON.stringify([requester, rule, keys]));
  }
});
