import assert from 'node:assert/strict';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { MethodDefinition } from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import { STORE_FORMAT, readSnapshot } from '@xylem/store';
import { LocalWorkloadIssuer } from '@xylem/testkit';
import { Secret, createCsr, generatePrivateKey, memoryTlsSource } from '@xylem/pki';
import { renewIdentity, ACCOUNT_PATH, LOGINS_PATH, LOGIN_PATH, LOGOUT_PATH, formatCaPin } from '@xylem/api';
import {
  API_KEY_LOGIN_PATH,
  WORKLOAD_LOGIN_PATH,
  fileIdTokenSource,
  joinByIdToken,
  openWorkloadCredentials,
} from '@xylem/api/workloads';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, WorkloadService, workload } from '@xylem/wire/admin';
import { decodeBackup, encodeBackup } from '../../backup/archive.ts';
import { restoreBackup } from '../../backup/restore.ts';
import type { RegistrySettings } from '../../config.ts';
import { labelsKey } from '../../store/records/label-record.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import { DOMAIN, adminChannel, enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import { createTempDir, embedded, startRegistryWithCa } from '../../testing/world.ts';

type UnaryCall = <Request, Response>(
  method: MethodDefinition<Request, Response>,
  request: Request,
) => Promise<Response>;

const AUDIENCE = 'root.example.com';
const JOB = { aud: AUDIENCE, sub: 'repo:acme/app:ref:refs/heads/main', repository: 'acme/app', ref: 'refs/heads/main' };
const POD = { aud: [AUDIENCE], sub: 'system:serviceaccount:xylem:agent', 'kubernetes.io': { namespace: 'xylem' } };
const FAST = { passwordCost: { N: 1_024, r: 8, p: 1 } };
const claim = (name: string, ...patterns: string[]) => ({ claim: name, patterns });

/** Starts two registries on one store, with a rule for the service account `ci` and one for the site `berlin`. */
async function startRegistries(t: TestContext, change: Partial<RegistrySettings> = {}) {
  const [dataDir, store, issuer] = [await createTempDir(t), await embedded(t), await LocalWorkloadIssuer.start()];
  t.after(() => issuer.close());
  const audit = { file: join(dataDir, 'audit.log'), required: false };
  const first = await startRegistryWithCa(t, 'r1', store, { dataDir, audit, root: `${AUDIENCE}:443`, ...change }, FAST);
  const second = await startRegistryWithCa(t, 'r2', store, {}, FAST);
  const channel = adminChannel(t, first, dataDir);
  const call: UnaryCall = (method, request) => channel.unary(method, request, 20_000);
  const empty = workload.WorkloadRule.decode(new Uint8Array());
  const putRule = (rule: Partial<workload.WorkloadRule>) =>
    call(WorkloadService.putWorkloadRule, {
      rule: { ...empty, name: 'other', issuer: issuer.url, ...rule },
      replace: true,
    });
  await call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
  const ref = claim('ref', 'refs/heads/main', 'refs/tags/v*');
  await putRule({ name: 'deploy', account: 'ci', claims: [claim('repository', 'acme/app'), ref] });
  const pods = {
    name: 'pods',
    leaf: 'berlin',
    labels: ['env=prod'],
    claims: [claim('/kubernetes.io/namespace', 'xylem')],
  };
  await putRule({ ...pods, jwks: issuer.jwks });
  const send = async (path: string, body: object, registry = first) => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)));
    return { status: response.status, ...JSON.parse(response.body) };
  };
  const newRequest = (): string => createCsr(generatePrivateKey()).request;
  const logIn = (idToken: string, fields = {}, registry = first) =>
    send(WORKLOAD_LOGIN_PATH, { idToken, request: newRequest(), ...fields }, registry);
  const useKey = (key: string) => send(API_KEY_LOGIN_PATH, { key, request: newRequest() });
  const addresses = getEnrolmentAddresses(first);
  const agent = (idToken: () => string, name = 'a1') => ({
    domain: DOMAIN,
    leaf: 'berlin',
    name,
    pin: formatCaPin(first.authority.keyring.rootPem),
    idToken: () => Promise.resolve(new Secret(idToken())),
  });
  const newDirectory = (): string => join(dataDir, randomUUID());
  const joinAs = (name: string, idToken: string, directory = newDirectory()) =>
    joinByIdToken(
      agent(() => idToken, name),
      directory,
      addresses,
    );
  const readAudit = (): string => readFileSync(audit.file, 'utf8');
  return {
    first,
    second,
    store,
    issuer,
    pods,
    addresses,
    call,
    putRule,
    send,
    newRequest,
    logIn,
    useKey,
    agent,
    newDirectory,
    joinAs,
    readAudit,
  };
}

it('logs matching jobs in for an hour, also many at once, and lets them add no credential', async (t) => {
  const { issuer, logIn, send, newRequest, readAudit } = await startRegistries(t);
  const logins = await Promise.all(
    Array.from({ length: 12 }, () => logIn(issuer.sign({ ...JOB, ref: 'refs/tags/v1.2' }))),
  );
  for (const { identity, notAfterMs } of logins)
    assert.deepEqual([identity, Math.round((notAfterMs - Date.now()) / 600_000) * 10], ['user/ci', 60]);
  assert.equal(issuer.keyFetches, 1);
  assert.match(readAudit(), /"user\.login".*"rule":"deploy".*"sub":"repo:acme\/app:ref:refs\/heads\/main"/);
  const change = { action: 'set-password', password: 'a password of my own' };
  assert.match((await send(ACCOUNT_PATH, { accessToken: logins[0].accessToken, change })).error, /service account/);
  assert.equal((await send(LOGIN_PATH, { user: 'ci', password: '!', request: newRequest() })).status, 401);
});

it("ends only one job's login at logout, and all of them at a revocation", async (t) => {
  const { first, second, issuer, call, logIn, send } = await startRegistries(t);
  const jobs = await Promise.all(
    [first, second, first, second, first].map((each) => logIn(issuer.sign(JOB), {}, each)),
  );
  const check = ({ accessToken }: { accessToken: string }) => send(LOGINS_PATH, { accessToken });
  assert.equal((await check(jobs[0])).logins.length, 5);
  const [newest, ...others] = jobs.toSorted((a, b) => b.issuedAtMs - a.issuedAtMs);
  await send(LOGOUT_PATH, { accessToken: newest.accessToken });
  others.push(await logIn(issuer.sign(JOB)));
  await eventually(async () => (await check(newest)).code === 'revoked');
  for (const job of others) assert.equal((await check(job)).status, 200);

  await call(AdminService.revoke, { identity: 'user/ci', reason: '' });
  // These logins must not be backdated to before the revocation.
  const later = await Promise.all([1, 2, 3].map(() => logIn(issuer.sign(JOB))));
  for (const job of others) await eventually(async () => (await check(job)).code === 'revoked');
  for (const job of later) assert.equal((await check(job)).status, 200);
});

it("follows the rotation of an issuer's keys, and limits how often it fetches them", async (t) => {
  const { issuer, logIn } = await startRegistries(t);
  assert.equal((await logIn(issuer.sign(JOB))).status, 200);
  issuer.rotateKey();
  const now = performance.now.bind(performance);
  t.mock.method(performance, 'now', () => now() + 11_000);
  assert.equal((await logIn(issuer.sign(JOB))).status, 200);
  issuer.rotateKey();
  assert.equal((await logIn(issuer.sign(JOB))).error, 'the ID token is not signed by its issuer');
  assert.equal(issuer.keyFetches, 2);
});

it('stores only the members of pasted keys that verification uses', async (t) => {
  const { issuer, putRule, call, logIn } = await startRegistries(t);
  const key = { ...JSON.parse(issuer.jwks).keys[0], use: 'sig', alg: 'ES256', key_ops: ['verify'] };
  const jwks = JSON.stringify({ keys: [{ ...key, x5c: ['A'.repeat(20_000)], x5t: 'A', issuer: issuer.url }] });
  await putRule({ account: 'ci', claims: [claim('sub', 'a')], jwks });
  const { rules } = await call(WorkloadService.listWorkloadRules, workload.ListWorkloadRulesRequest.fromPartial({}));
  assert.deepEqual(JSON.parse(rules.find(({ name }) => name === 'other')?.jwks ?? ''), { keys: [key] });
  assert.equal((await logIn(issuer.sign({ aud: AUDIENCE, sub: 'a' }))).status, 200);
});

it('warns about pasted keys unless the issuer is private', async (t) => {
  const { issuer, putRule } = await startRegistries(t);
  const warn = async (host: string): Promise<string> =>
    (
      await putRule({ account: 'ci', claims: [claim('sub', 'a')], issuer: `https://${host}`, jwks: issuer.jwks })
    ).warnings.join();
  assert.match(await warn('oidc.eks.region.example/id/1'), /stops working .* every seven days; .* no --jwks-file/);
  assert.match(await warn('issuer.example'), /when issuer\.example rotates them;/);
  assert.equal((await putRule({ account: 'ci', claims: [claim('sub', 'a')] })).warnings.length, 0);
  for (const host of ['kubernetes.default.svc', 'kubernetes.default.svc.corp', 'api.internal', '127.0.0.1', '[::1]'])
    assert.equal(await warn(host), '', host);
});

it('A77: an ID token of another repository or branch is refused, and so is a rule that pins nothing', async (t) => {
  const { issuer, logIn, putRule, call } = await startRegistries(t);
  for (const [claims, cause] of [
    [{ repository: 'acme/app-fork' }, 'repository is "acme/app-fork"'],
    [{ repository: undefined }, 'repository is missing'],
    [{ repository: { name: 'acme/app' } }, 'repository is missing'],
    [{ ref: 'refs/heads/main2' }, 'ref is "refs/heads/main2"'],
    [{ ref: 'refs/heads/refs/tags/v1' }, 'ref is "refs/heads/refs/tags/v1"'],
  ] as const) {
    const { error } = await logIn(issuer.sign({ ...JOB, ...claims }));
    assert.equal(error, `no workload rule accepts the ID token of "${JOB.sub}": its claim ${cause}`);
  }
  for (const claims of [
    [],
    [claim('sub', '*')],
    [claim('sub', 'a', '*/*')],
    [claim('aud', AUDIENCE)],
    [claim('/iss', 'h*')],
  ])
    await assert.rejects(putRule({ account: 'ci', claims }), /pins no claim/);
  const github = { account: 'ci', issuer: 'https://token.actions.githubusercontent.com' };
  for (const each of [claim('ref', 'refs/heads/main'), claim('repository', 'acme*'), claim('sub', 'repo:*/app:*')])
    await assert.rejects(putRule({ ...github, claims: [each] }), /does not pin the owner/);
  const google = { account: 'ci', issuer: 'https://accounts.google.com' };
  for (const email of ['*@gmail.com', '*@developer.gserviceaccount.com', '*@gcp-sa-pubsub.iam.gserviceaccount.com'])
    await assert.rejects(putRule({ ...google, claims: [claim('email', email)] }), /does not pin the owner/);
  await putRule({ ...google, claims: [claim('email', 'ci@example.com', '*@acme.iam.gserviceaccount.com')] });
  await assert.rejects(putRule({ account: 'alice', claims: [claim('sub', 'a')] }), /"alice" is not a service account/);
  await call(WorkloadService.addServiceAccount, { name: 'docs', groups: [] });
  await putRule({ account: 'docs', claims: [claim('repository', 'acme/*')] });
  assert.match((await logIn(issuer.sign(JOB))).error, /more than one service account: ci, docs/);
  assert.equal((await logIn(issuer.sign(JOB), { account: 'docs' })).identity, 'user/docs');
});

it('A78: an ID token for another audience, or an expired, unsigned or foreign one, is refused', async (t) => {
  const { issuer, logIn, joinAs, putRule, pods } = await startRegistries(t);
  const other = await LocalWorkloadIssuer.start();
  t.after(() => other.close());
  const nowS = Math.floor(Date.now() / 1_000);
  const unsigned = `${Buffer.from('{"alg":"none"}').toString('base64url')}.${issuer.sign(JOB).split('.')[1]}.`;
  for (const [token, expected] of [
    [issuer.sign({ ...JOB, aud: 'sts.example.com' }), /audience is "sts\.example\.com"/],
    [issuer.sign({ ...JOB, aud: undefined }), /audience is \[\]/],
    [issuer.sign({ ...JOB, exp: nowS - 120 }), /has expired/],
    [issuer.sign({ ...JOB, exp: undefined }), /exp claim is missing/],
    [issuer.sign({ ...JOB, exp: nowS + 365 * 86_400 }), /valid for more than 7 days/],
    [other.sign(JOB), /no workload rule for a service account trusts the issuer/],
    [other.sign({ ...JOB, iss: issuer.url }), /not signed by its issuer/],
    [unsigned, /not signed by its issuer/],
    ['not a token', /not a JWT/],
  ] as const)
    assert.match((await logIn(token)).error, expected);
  assert.equal(other.keyFetches, 0);
  // Two Kubernetes clusters have the same issuer name, but each rule trusts only its own keys.
  await putRule({ ...pods, name: 'tokyo', leaf: 'tokyo', jwks: other.jwks });
  await assert.rejects(joinAs('a1', other.sign({ ...POD, iss: issuer.url })), /not signed by its issuer/);
  await assert.rejects(joinAs('a1', issuer.sign(JOB)), /its claim \/kubernetes\.io\/namespace is missing/);
});

it('A79: a replayed ID token is refused at every registry, except from the client that used it', async (t) => {
  const { first, second, issuer, logIn, joinAs, newDirectory } = await startRegistries(t);
  const token = issuer.sign(JOB);
  const raced = await Promise.all([first, second, first, second].map((registry) => logIn(token, {}, registry)));
  assert.deepEqual(raced.map(({ code = 'ok' }) => String(code)).sort(), [...Array(3).fill('id-token-replayed'), 'ok']);
  // The last character of an ES256 signature has unused bits, so this is another spelling of the same token.
  const respelled = `${token.slice(0, -1)}${String.fromCharCode(token.charCodeAt(token.length - 1) + 1)}`;
  assert.equal((await logIn(respelled)).status, 401);

  const [projected, volume, neighbour] = [issuer.sign(POD), newDirectory(), newDirectory()];
  await joinAs('a2', issuer.sign(POD), neighbour);
  for (const generation of [1, 2, 3])
    assert.equal((await joinAs('a1', projected, volume)).facts.generation, generation);
  await assert.rejects(joinAs('a1', projected), /already been used by another client/);
  await assert.rejects(joinAs('a1', projected, neighbour), /already been used by another client/);
  assert.equal((await joinAs('a1', issuer.sign(POD))).facts.generation, 4);
});

it("A80: a workload cannot renew its certificate, take another machine's name, or return after revocation", async (t) => {
  const { first, issuer, pods, addresses, call, putRule, joinAs, newDirectory } = await startRegistries(t);
  const directory = newDirectory();
  await joinAs('a1', issuer.sign(POD), directory);
  assert.match(String((await first.authority.store.read(labelsKey('berlin'), String)).record), /env\W+prod/);
  await assert.rejects(
    renewIdentity(directory, addresses),
    /joined with an ID token, so its certificate cannot be renewed/,
  );
  await assert.rejects(joinAs('a1', issuer.sign({ ...POD, sub: 'another' })), /belongs to another machine/);
  const earlier = await enrol(t, first, await makeToken(first), { role: 'agent', name: 'vm' });
  await assert.rejects(joinAs('vm', issuer.sign(POD)), /belongs to another machine/);
  assert.equal((await joinAs('vm', issuer.sign(POD), earlier.directory)).facts.generation, 2);

  await call(AdminService.revoke, { identity: 'leaf/berlin/agent/a1', reason: '' });
  await putRule(pods);
  await assert.rejects(joinAs('a1', issuer.sign(POD), directory), /was revoked by an administrator/);
  await call(WorkloadService.removeWorkloadRule, { name: 'pods' });
  await assert.rejects(joinAs('a3', issuer.sign(POD)), /no workload rule for site berlin/);
  await putRule(pods);
  assert.equal((await joinAs('a1', issuer.sign(POD))).facts.identity, 'leaf/berlin/agent/a1');
});

it("on an unwritable store, an ID token renews an agent's latest certificate and joins nobody", async (t) => {
  const { first, issuer, pods, call, putRule, joinAs, newDirectory } = await startRegistries(t);
  const [token, directory, stale, revoked] = [issuer.sign(POD), newDirectory(), newDirectory(), newDirectory()];
  await joinAs('a1', token, directory);
  cpSync(directory, stale, { recursive: true, verbatimSymlinks: true });
  // Certificates have issue times in whole seconds.
  await sleep(1_000);
  await joinAs('a1', token, directory);
  await joinAs('a2', issuer.sign(POD), revoked);
  const neighbour = newDirectory();
  await joinAs('a3', issuer.sign(POD), neighbour);
  await call(AdminService.revoke, { identity: 'leaf/berlin/agent/a2', reason: '' });
  await call(WorkloadService.removeWorkloadRule, { name: 'pods' });
  await putRule(pods);
  const { store } = first.authority;
  const commit = store.commit.bind(store);
  const full = t.mock.method(store, 'commit', (plan: Parameters<typeof commit>[0]) =>
    plan.steps.length === 0 ? commit(plan) : Promise.reject(new StoreDownError('full', true)),
  );
  await sleep(1_000);

  for (const [name, held] of [
    ['a1', undefined],
    ['a1', stale],
    ['a1', neighbour],
    ['a2', revoked],
    ['new', directory],
  ] as const)
    await assert.rejects(joinAs(name, issuer.sign(POD), held), /full/, `${name} with ${held}`);
  for (const idToken of [token, token, issuer.sign(POD)]) await joinAs('a1', idToken, directory);
  await assert.rejects(joinAs('a1', token, stale), /already been used by another client/);

  full.mock.restore();
  const copy = newDirectory();
  await joinAs('a1', token, directory);
  cpSync(directory, copy, { recursive: true, verbatimSymlinks: true });
  await joinAs('a1', token, directory);
  await assert.rejects(joinAs('a1', token, copy), /already been used by another client/);
});

it('A116: a label that an administrator removed stays removed when an agent renews or joins', async (t) => {
  const { issuer, pods, call, putRule, joinAs, newDirectory } = await startRegistries(t);
  const list = async () => (await call(AdminService.listLabels, { pageSize: 0, pageToken: '' })).sites;
  const directory = newDirectory();
  await joinAs('a1', issuer.sign(POD), directory);
  await call(AdminService.updateLabels, { leaf: 'berlin', node: '', set: [], remove: ['env'] });
  await joinAs('a1', issuer.sign(POD), directory);
  assert.deepEqual(await list(), []);

  await putRule({ ...pods, labels: ['env=prod', 'ring=canary'] });
  await call(AdminService.updateLabels, { leaf: 'berlin', node: 'db', set: ['env=test'], remove: [] });
  await joinAs('a2', issuer.sign(POD));
  assert.deepEqual((await list())[0]?.labels, ['ring=canary']);
});

it('an agent waits for a fresh token, and presents a token again instead of renewing', async (t) => {
  const authority = { certificateTtlMs: 4_000, userTtlMs: 3_600_000, absenceMs: 0 };
  const { issuer, addresses, agent, joinAs, newDirectory } = await startRegistries(t, { authority });
  let projected = issuer.sign(POD);
  await joinAs('a1', projected);
  const events: string[] = [];
  const identity = await openWorkloadCredentials({
    agent: agent(() => projected),
    directory: newDirectory(),
    addresses,
    onEvent({ kind }) {
      events.push(kind);
      if (kind === 'join-failed') projected = issuer.sign(POD);
    },
  });
  t.after(() => identity.close());
  await eventually(() => events.includes('renewed'));
  assert.deepEqual(events.slice(0, 2), ['join-failed', 'joined']);
  assert.equal(identity.facts().generation, 3);
});

it("ends a service account's logins with its rule, and not with another rule", async (t) => {
  const { issuer, call, send, logIn, readAudit } = await startRegistries(t);
  const { accessToken } = await logIn(issuer.sign(JOB));
  await call(WorkloadService.removeWorkloadRule, { name: 'pods' });
  assert.doesNotMatch(readAudit(), /"identity\.revoked"/);
  await call(WorkloadService.removeWorkloadRule, { name: 'deploy' });
  assert.equal((await send(LOGINS_PATH, { accessToken })).code, 'revoked');
  assert.match(readAudit(), /"identity\.revoked".*workload rule deploy was removed.*\n.*"workload-rule\.removed"/);
});

it('API keys are hashed, audited, rotated with a grace period, and stop working when revoked or expired', async (t) => {
  const { store, call, send, useKey, readAudit } = await startRegistries(t);
  const add = () => call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
  const old = await add();
  assert.equal((await useKey(old.secret)).identity, 'user/ci');
  assert.match((await useKey(`${old.secret.slice(0, -43)}${'a'.repeat(43)}`)).error, /incorrect or was revoked/);
  const stored = (await readSnapshot(store)).records.map(({ value }) => value).join();
  assert.ok(stored.includes(old.key?.id ?? '?') && !`${stored}${readAudit()}`.includes(old.secret.slice(-43)));
  await assert.rejects(
    call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 400 * 86_400 }),
    /at most 366 days/,
  );

  const rotate = (graceSeconds: number) =>
    call(WorkloadService.rotateApiKey, { id: old.key?.id ?? '', ttlSeconds: 0, graceSeconds });
  const { added } = await rotate(3_600);
  assert.equal((await useKey(old.secret)).status, 200);
  await rotate(0);
  assert.match((await useKey(old.secret)).error, /^API key \w+ expired at /);
  const { keys } = await call(WorkloadService.listApiKeys, { account: '' });
  assert.deepEqual(
    keys.map(({ lastUsedAtMs }) => lastUsedAtMs > 0n),
    [true, false, false],
  );

  const { accessToken } = await useKey(added?.secret ?? '');
  await call(WorkloadService.revokeApiKey, { id: added?.key?.id ?? '' });
  assert.equal((await useKey(added?.secret ?? '')).status, 401);
  await eventually(async () => (await send(LOGINS_PATH, { accessToken })).code === 'revoked');
  assert.match(readAudit(), /"api-key\.added"[^]*"replaces"[^]*"api-key\.revoked"/);

  const last = await add();
  const user = { name: 'ci', groups: [], password: '', disabled: true, replace: true, keepGroups: true };
  await call(AdminService.putUser, user);
  assert.match((await useKey(last.secret)).error, /service account ci was removed or disabled/);
  await call(WorkloadService.removeServiceAccount, { name: 'ci' });
  await call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
  assert.match((await useKey(last.secret)).error, /incorrect or was revoked/);
});

it('accepts a GitLab token that lists 200 groups, and refuses a token over the limit', async (t) => {
  const { issuer, logIn, joinAs, newDirectory } = await startRegistries(t);
  const groups = Array.from({ length: 200 }, (_, index) => `acme/platform/infrastructure/team-${index}`);
  const file = newDirectory();
  writeFileSync(file, issuer.sign({ ...JOB, groups_direct: groups }), { mode: 0o600 });
  assert.equal((await logIn((await fileIdTokenSource(file)()).reveal())).identity, 'user/ci');
  assert.equal((await joinAs('a1', issuer.sign({ ...POD, groups }))).facts.identity, 'leaf/berlin/agent/a1');
  const oversized = issuer.sign({ ...JOB, padding: 'x'.repeat(40_000) });
  writeFileSync(file, oversized);
  await assert.rejects(fileIdTokenSource(file)(), /is too long for a workload ID token/);
  assert.equal((await logIn(oversized)).status, 400);
});

it('refuses malformed tokens, keys and requests without an internal error', async (t) => {
  const { issuer, call, putRule, logIn, useKey } = await startRegistries(t);
  const nowS = Math.floor(Date.now() / 1_000);
  const withHeader = (header: unknown): string =>
    issuer.sign(JOB).replace(/^[^.]+/, Buffer.from(JSON.stringify(header)).toString('base64url'));
  const claims = [{ aud: null }, { aud: {} }, { exp: 'never' }, { nbf: nowS + 600 }, { sub: 7 }, { sub: '' }];
  const headers = [null, { alg: 'HS256' }, { alg: 'ES256', kid: {} }, { alg: 'ES256', crit: ['x'], x: 1 }];
  for (const token of [...claims.map((each) => issuer.sign({ ...JOB, ...each })), ...headers.map(withHeader), '..'])
    assert.equal((await logIn(token)).code, 'id-token-refused', token);
  for (const key of ['', 'xylem-key..', `xylem-key.${'0'.repeat(12)}.${'a'.repeat(43)}`])
    assert.equal((await useKey(key)).code, 'login-refused');
  assert.equal((await call(WorkloadService.revokeApiKey, { id: '../users/ci' })).revoked, false);

  // A request that cannot be signed does not use the token up. RFC 7519 allows a fraction in `exp`.
  const token = issuer.sign({ ...JOB, exp: nowS + 300.0005 });
  assert.equal((await logIn(token, { request: 'not a request' })).status, 400);
  assert.equal((await logIn(token)).status, 200);

  const weak = generateKeyPairSync('rsa', { modulusLength: 1_024 }).publicKey.export({ format: 'jwk' });
  await putRule({ account: 'ci', claims: [claim('sub', 'a')], jwks: JSON.stringify({ keys: [weak] }) });
  const { code, error } = await logIn(withHeader({ alg: 'RS256' }));
  assert.equal(code, 'id-token-refused');
  assert.match(error, /signing key is unusable: .*2048 bits/);
});

it('lets no service account manage accounts, keys, rules or labels unless it is an administrator', async (t) => {
  const { first, issuer, logIn } = await startRegistries(t);
  const key = generatePrivateKey();
  const { certificate: cert, trust: ca } = await logIn(issuer.sign(JOB), { request: createCsr(key).request });
  const tls = memoryTlsSource({ ca, cert, key: key.reveal() });
  const channel = new GrpcChannel({ address: `127.0.0.1:${first.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => channel.close());
  const methods = [...Object.values(WorkloadService), AdminService.listLabels, AdminService.updateLabels];
  // An empty message is a valid encoding of every request.
  for (const { path } of methods)
    await assert.rejects(
      channel.unary({ ...WorkloadService.listWorkloadRules, path }, {}, 20_000),
      /listed under admins/,
    );
});

it('restores labels, workload rules, service accounts, API keys and used tokens from a backup', async (t) => {
  const { store, issuer, call, send, newRequest, logIn, useKey } = await startRegistries(t);
  await call(AdminService.updateLabels, { leaf: 'berlin', node: 'db', set: ['role=primary'], remove: [] });
  const add = () => call(WorkloadService.addApiKey, { account: 'ci', ttlSeconds: 0 });
  const [valid, revoked, used] = [await add(), await add(), issuer.sign(JOB)];
  await call(WorkloadService.revokeApiKey, { id: revoked.key?.id ?? '' });
  assert.deepEqual([(await logIn(used)).status, (await useKey(valid.secret)).status], [200, 200]);
  const listAll = (unary: UnaryCall) =>
    Promise.all([
      unary(AdminService.listLabels, { pageSize: 0, pageToken: '' }),
      unary(WorkloadService.listWorkloadRules, {}),
      unary(WorkloadService.listServiceAccounts, {}),
      unary(WorkloadService.listApiKeys, { account: '' }),
    ]);
  const before = await listAll(call);
  const [{ sites }, { rules }, { accounts }, { keys }] = before;
  assert.deepEqual([sites.length, rules.length, accounts.length, keys.length], [1, 2, 1, 1]);

  const header = {
    storeFormat: STORE_FORMAT,
    release: 'test',
    createdAtMs: Date.now(),
    domain: DOMAIN,
    registry: 'r1',
  };
  const file = await encodeBackup({ ...header, server: undefined, ...(await readSnapshot(store)) });
  const [directory, dataDir] = [await createTempDir(t), await createTempDir(t)];
  const options = { target: { directory }, force: false, file: 'backup', actor: 'tester' };
  await restoreBackup(await decodeBackup(file, 'backup'), options);
  const restored = await startRegistryWithCa(t, 'r3', { kind: 'embedded', dataDir: directory }, { dataDir }, FAST);
  const channel = adminChannel(t, restored, dataDir);
  assert.deepEqual(await listAll((method, request) => channel.unary(method, request, 20_000)), before);
  const tryKey = (key: string) => send(API_KEY_LOGIN_PATH, { key, request: newRequest() }, restored);
  assert.equal((await tryKey(valid.secret)).identity, 'user/ci');
  assert.equal((await tryKey(revoked.secret)).code, 'login-refused');
  assert.equal((await logIn(issuer.sign(JOB), {}, restored)).identity, 'user/ci');
  assert.equal((await logIn(used, {}, restored)).code, 'id-token-replayed');
});

it("A112: a removed service account's workload rules do not log in to a new account of that name", async (t) => {
  const { issuer, call, logIn } = await startRegistries(t);
  assert.equal((await logIn(issuer.sign(JOB))).status, 200);
  await call(WorkloadService.removeServiceAccount, { name: 'ci' });
  await call(WorkloadService.addServiceAccount, { name: 'ci', groups: [] });
  assert.equal((await logIn(issuer.sign(JOB))).status, 401);
  assert.deepEqual(
    (await call(WorkloadService.listWorkloadRules, {})).rules.map(({ name }) => name),
    ['pods'],
  );
});

it('lists the API keys of all accounts oldest first', async (t) => {
  const { call } = await startRegistries(t);
  await call(WorkloadService.addServiceAccount, { name: 'backup', groups: [] });
  const accounts = ['ci', 'backup', 'ci'];
  for (const account of accounts) await call(WorkloadService.addApiKey, { account, ttlSeconds: 0 });
  const { keys } = await call(WorkloadService.listApiKeys, { account: '' });
  const times = keys.map(({ createdAtMs }) => Number(createdAtMs));
  assert.deepEqual([times.length, times], [accounts.length, times.toSorted((a, b) => a - b)]);
});
