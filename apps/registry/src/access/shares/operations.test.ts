import assert from 'node:assert/strict';
import { X509Certificate, generateKeyPairSync, randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LOGOUT_PATH } from '@xylem/api';
import { createCsr, generatePrivateKey, memoryTlsSource } from '@xylem/pki';
import { StatementVerifier } from '@xylem/pki/statements';
import { CAPABILITIES } from '@xylem/policy';
import { readSnapshot } from '@xylem/store';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, UserService, admin } from '@xylem/wire/admin';
import { RegistryService, registry as wire } from '@xylem/wire/registry';
import { buildBackup } from '../../backup/take.ts';
import { SHARES_PREFIX } from '../../store/records/share-record.ts';
import { newCertificateRequest, openPermissionBench, secretOf } from '../../testing/permissions/callers.ts';
import { grpcRows } from '../../testing/permissions/grpc-operations.ts';
import { JSON_REQUESTS } from '../../testing/permissions/json-operations.ts';
import { RegistryWire, callOnce } from '../../testing/permissions/wire.ts';
import { ProxyClient } from '../../testing/proxy-client.ts';
import { changeRecords, openUserBench } from '../../testing/user-bench.ts';
import { createTempDir, createTestSettings, embedded } from '../../testing/world.ts';

const RULES = `admins: [root]
auditors: [auditor]
rules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: ['*.example'] }]`;
const POLICY = `${RULES}\nsharing: [{ allow: [everyone], domain: share.example, ways: [users, key, public] }]`;
const ENDED = { reason: 'share-ended' };

async function openBench(t) {
  const [store, file] = [await embedded(t), join(await createTempDir(t), 'audit')];
  const bench = await openUserBench(t, store, { root: 'xylem.corp.example:443', audit: { file, required: true } });
  let expectedVersion = 0n;
  const setPolicy = async (yaml: string) => {
    const answer = await bench.call(AdminService.setPolicy, { yaml, expectedVersion, checkOnly: false });
    if (answer.problems.length === 0) expectedVersion += 1n;
    return answer;
  };
  await setPolicy(POLICY);
  const logIn = async (name: string) => {
    if ((await bench.findUser(name).catch(() => undefined)) === undefined) await bench.putUser(name);
    const login = await bench.logIn(name);
    const call = (method, fields = {}) => bench.callAs(login, method, fields);
    const start = async (fields = {}) => {
      const request = { port: 3_000, runId: randomUUID(), ...fields };
      const started = await call(UserService.startShare, request);
      const repeat = (more = {}) => call(UserService.startShare, { ...request, isRepeat: true, ...more });
      return { ...started, host: started.share.host, runId: request.runId, repeat };
    };
    const list = async () => (await call(UserService.listShares)).shares.map(({ host }) => host);
    return { login, call, start, list };
  };
  const listEvents = () =>
    readFileSync(file, 'utf8')
      .split('\n')
      .filter((line) => line.includes('"share.'))
      .map((line) => JSON.parse(line));
  const joinProxy = async () => {
    const terms = admin.AddTokenRequest.fromPartial({ role: admin.Role.ROLE_PROXY });
    const secret = secretOf((await bench.call(AdminService.addToken, terms)).token);
    const { trust: ca, certificate: cert, key } = await bench.enrol('/v1/join', { secret, role: 'proxy', name: 'p1' });
    return { ca, cert, key: key.reveal() };
  };
  return { ...bench, store, setPolicy, logIn, listEvents, joinProxy };
}

test("a share gets its login's lifetime, and a leaf policy and sessions for itself alone", async (t) => {
  const bench = await openBench(t);
  const [alice, tls] = [await bench.logIn('alice'), await bench.joinProxy()];
  const share = await alice.start({ request: newCertificateRequest(), keyHash: 'a'.repeat(64) });
  const [issued, login] = [share, alice.login].map(({ certificate }) => new X509Certificate(certificate));
  assert.equal(issued.subjectAltName, `URI:spiffe://xylem.internal/share/alice/${share.leaf}/share`);
  assert.deepEqual([issued.validFrom, issued.validTo], [login.validFrom, login.validTo]);
  assert.match(share.warnings.join(), /no trusted certificate/);

  const proxy = new RegistryWire(t, bench.registry).channel(tls, 'direct');
  const getPolicy = (leaf: string) =>
    proxy.unary(
      RegistryService.getLeafPolicy,
      wire.GetLeafPolicyRequest.fromPartial({ leaf, capabilities: { names: [...CAPABILITIES] } }),
      WAIT_MS,
    );
  const verifier = new StatementVerifier({ domain: 'xylem.internal', trust: () => tls.ca });
  const { policy } = (await verifier.leafPolicy((await getPolicy(share.leaf)).statement)).content;
  assert.deepEqual([policy.rules, policy.shares.get(share.leaf).host], [[], share.host]);

  const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' });
  const getSession = ({ host }) =>
    callOnce(
      proxy,
      RegistryService.getSession,
      wire.GetSessionRequest.fromPartial({ key, published: `${host}/share` }),
    );
  const { content } = await verifier.session((await getSession(share)).statement);
  assert.partialDeepStrictEqual(content, { user: 'alice', only: `share.${share.leaf}:3000` });
  await assert.rejects(getSession(await alice.start({ name: 'private' })), /nothing is published/);

  await alice.call(UserService.endShare, share);
  await assert.rejects(getPolicy(share.leaf), /not running/);
  await assert.rejects(getSession(share), /nothing is published/);
});

test('a burst of shares reaches root proxies in few messages, and a repeat in none', async (t) => {
  const bench = await openBench(t);
  const users = await Promise.all(['a', 'b', 'c', 'd'].map(bench.logIn));
  const tls = memoryTlsSource(await bench.joinProxy());
  const proxy = await ProxyClient.open({ port: bench.registry.port, tls, proxy: 'p1', nonce: 'one' });
  t.after(() => proxy.kill());
  proxy.beat(100);
  const { rules } = await proxy.next('security');
  const countMessages = () => proxy.received.filter(({ $case }) => $case === 'security').length;
  const ports = Array.from({ length: 10 }, (_, index) => 3_000 + index);
  const started = await Promise.all(users.flatMap(({ start }) => ports.map((port) => start({ port, isRepeat: true }))));
  assert.equal((await proxy.next('security', ({ shares }) => shares.length === 40)).rules, rules);
  const sent = countMessages();
  assert.ok(sent <= 20, `${sent} messages`);
  await Promise.all(started.map(({ repeat }) => repeat()));
  assert.deepEqual([countMessages(), bench.listEvents().length], [sent, 40]);
  await assert.rejects(users[0].start({ port: 80 }), { reason: 'share-limit' });
});

test('a run comes back after its record has lapsed, but not after it was replaced or ended', async (t) => {
  const bench = await openBench(t);
  const alice = await bench.logIn('alice');
  const first = await alice.start();
  await changeRecords(bench.store, { [`${SHARES_PREFIX}alice/${first.host}`]: undefined });
  await eventually(() => bench.listEvents().length === 2);
  assert.deepEqual(await alice.list(), []);
  assert.equal((await first.repeat()).leaf, first.leaf);
  await assert.rejects(first.repeat({ isPublic: true }), /cannot be changed/);

  const second = await alice.start();
  await assert.rejects(first.repeat(), { ...ENDED, message: /replaced/ });
  await alice.call(UserService.endShare, first);
  assert.deepEqual(await alice.list(), [first.host]);
  await alice.call(UserService.endShare, { host: second.host });
  for (const run of [first, second]) await assert.rejects(run.repeat(), ENDED);
  assert.deepEqual(
    bench.listEvents().map(({ kind, details }) => details.cause ?? kind),
    [
      ...['share.started', 'lapsed because it was not renewed'],
      ...['share.started', 'was replaced by a later run with the same name'],
      ...['share.started', 'share.ended'],
    ],
  );
  assert.equal((await alice.start()).host, first.host);
});

test("auditors see all shares, and only administrators end another user's", async (t) => {
  const bench = await openBench(t);
  const [alice, bob, auditor, root] = await Promise.all(['alice', 'bob', 'auditor', 'root'].map(bench.logIn));
  const { host, repeat } = await alice.start({ audience: ['bob'] });
  assert.deepEqual(await Promise.all([bob.list(), auditor.list()]), [[], [host]]);
  for (const other of [bob, auditor])
    await assert.rejects(other.call(UserService.endShare, { host }), /no share that you may end/);
  await root.call(UserService.endShare, { host });
  await assert.rejects(repeat(), { ...ENDED, message: /ended by root/ });
  assert.partialDeepStrictEqual(bench.listEvents(), [
    { kind: 'share.started', actor: 'user/alice', subject: host },
    { kind: 'share.ended', actor: 'user/root', subject: host },
  ]);
});

for (const [cause, end] of Object.entries({
  'a logout': (bench, { login }) => bench.send(LOGOUT_PATH, { accessToken: login.accessToken }),
  'disabling its owner': (bench) => bench.putUser('alice', { disabled: true }),
  'removing its owner': (bench) => bench.call(AdminService.removeUser, { name: 'alice' }),
  'a new password': (bench) => bench.putUser('alice', { password: 'another password' }),
  'a policy without its way': (bench) => bench.setPolicy(POLICY.replace(', public', '')),
  'a policy without its domain': (bench) => bench.setPolicy(POLICY.replace('share.example', 'other.example')),
}))
  test(`${cause} ends a share, and the audit log says why`, async (t) => {
    const bench = await openBench(t);
    const [alice, root] = [await bench.logIn('alice'), await bench.logIn('root')];
    const { repeat } = await alice.start({ isPublic: true, domain: 'share.example' });
    await end(bench, alice);
    await eventually(async () => (await root.list()).length === 0);
    await eventually(() => JSON.stringify(bench.listEvents()[1] ?? ''), /share\.ended.*(owner's login|the policy)/);
    await bench.setPolicy(POLICY);
    await assert.rejects(repeat());
  });

test('a running share is in the access report and in policy check, but in no backup', async (t) => {
  const bench = await openBench(t);
  const [alice] = await Promise.all(['alice', 'bob', 'carol'].map(bench.logIn));
  const { host, runId } = await alice.start({ audience: ['bob'], keyHash: 'a'.repeat(64) });
  const listRows = async () =>
    (await bench.call(AdminService.getAccessReport, admin.GetAccessReportRequest.fromPartial({}))).rows
      .filter((row) => JSON.stringify(row).includes(host))
      .map(({ kind, users }) => `${kind} ${users.map(({ name }) => name).join()}`);
  assert.deepEqual(await listRows(), ['standing alice,bob', 'published alice']);
  const check = (user: string) =>
    bench.call(AdminService.checkPolicy, admin.CheckPolicyRequest.fromPartial({ user, app: host }));
  assert.partialDeepStrictEqual(await check('bob'), { allowed: true, rule: 'sharing' });
  assert.partialDeepStrictEqual(await check('carol'), { allowed: false });
  const { records } = buildBackup(
    createTestSettings('r1', { kind: 'embedded', dataDir: await createTempDir(t) }),
    await readSnapshot(bench.store),
    'store',
  );
  assert.ok(!records.some(({ key }) => key.startsWith(SHARES_PREFIX)));
  await alice.call(UserService.endShare, { host, runId });
  assert.deepEqual(await listRows(), []);
  await assert.rejects(check('bob'), /no share is running/);
});

test("a share's domain overlaps neither the server nor a publication, whichever comes first", async (t) => {
  const bench = await openBench(t);
  const { call } = await bench.logIn('alice');
  await call(UserService.publish, { at: 'demo.pub.example', to: 'web.berlin:80' });
  for (const [domain, cause] of [
    ['corp.example', /sharing: .* overlaps a name of the server/],
    ['pub.example', /sharing: .* overlaps a publication/],
  ] as const)
    assert.match((await bench.setPolicy(POLICY.replace('share.example', domain))).problems.join(), cause);
  await assert.rejects(
    call(UserService.publish, { at: 'a.share.example', to: 'web.berlin:80' }),
    /reserves for shares/,
  );
  await assert.rejects(
    bench.call(AdminService.addAddress, admin.AddAddressRequest.fromPartial({ address: 'a.share.example:443' })),
    /reserves for shares/,
  );
});

test("no machine can join a share's site", async (t) => {
  const { call, enrol } = await openBench(t);
  const [leaf, reserved] = ['xylem-share-11111111111111111111111111111111', /reserved for shares/];
  const token = admin.AddTokenRequest.fromPartial({ role: admin.Role.ROLE_AGENT, leaf });
  await assert.rejects(call(AdminService.addToken, token), reserved);
  const addFleetToken = (template: string) =>
    call(
      AdminService.addFleetToken,
      admin.AddFleetTokenRequest.fromPartial({ leaf: template, maxUses: 9, ttlSeconds: 60 }),
    );
  await assert.rejects(addFleetToken(leaf), reserved);
  const secret = secretOf((await addFleetToken('xylem-{hostname}')).token);
  const joined = await enrol('/v1/fleet-join', { secret, role: 'agent', name: leaf.replace('xylem-', '') });
  assert.match(JSON.stringify(joined), reserved);
});

test("a share's certificate can do no more at a registry than an anonymous client", async (t) => {
  const bench = await openPermissionBench(t);
  const { yaml, version } = await callOnce(bench.local, AdminService.getPolicy, { version: 0n });
  const sharing = 'sharing: [{ allow: [everyone], domain: share.example }]';
  await callOnce(bench.local, AdminService.setPolicy, { yaml: `${yaml}\n${sharing}`, expectedVersion: version });
  const [anonymous, owner] = ['anonymous', 'admin'].map((wanted) => bench.callers.find(({ name }) => name === wanted));
  const key = generatePrivateKey();
  const request = {
    port: 80,
    name: '',
    domain: '',
    audience: [],
    runId: randomUUID(),
    request: createCsr(key).request,
  };
  const { certificate: cert } = await callOnce(
    bench.wire.channel(owner.tls, 'direct'),
    UserService.startShare,
    request,
  );
  const share = { ...anonymous, name: 'share', tls: { ...owner.tls, cert, key: key.reveal() } };
  const withShare = { ...bench, callers: [...bench.callers, share] };
  const gained: string[] = [];
  for (const { operation, attempt } of grpcRows(withShare))
    if ((await attempt(share)) && !(await attempt(anonymous))) gained.push(operation);
  assert.deepEqual(
    gained.filter((operation) => !/^grpc\.(health|reflection)/.test(operation)),
    [],
  );
  for (const { path, body } of JSON_REQUESTS) {
    const sent = await body?.(share, bench);
    if (sent === undefined || !('signature' in sent)) continue;
    const answer = await bench.wire.json(path, sent);
    assert.match(String(answer.body['error']), /requires an? \w+ certificate|only |cannot be renewed/, path);
  }
});

test('a user cannot fill the store with ended shares', async (t) => {
  const bench = await openBench(t);
  const alice = await bench.logIn('alice');
  const first = await alice.start();
  await alice.call(UserService.endShare, { host: first.host });
  const under = `${SHARES_PREFIX}alice/`;
  const list = async () => (await readSnapshot(bench.store)).records.filter(({ key }) => key.startsWith(under));
  const stored = JSON.parse((await list())[0].value);
  const older = Array.from({ length: 110 }, (_, index) => ({
    ...stored,
    host: `${index}.example`,
    renewedAtMs: index,
  }));
  await changeRecords(bench.store, Object.fromEntries(older.map((each) => [under + each.host, each])));
  await alice.start({ name: 'next' });
  assert.equal((await list()).length, 101);
  await assert.rejects(first.repeat(), ENDED);
});
