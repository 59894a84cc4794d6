import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { StatementSigner } from '@xylem/pki/statements';
import { eventually } from '@xylem/testkit/eventually';
import { TokenSessions } from './token-sessions.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;

function serve(apps: ReadonlyMap<string, object | undefined>): object {
  return { apps, findApp: (host: string) => apps.get(host) && { key: host, host, app: apps.get(host) } };
}

test("A262: a cached session admits an expired token only from its app's cookie, in time, and of a current user", async (t) => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const removed = new Set<string>();
  const sessions = new TokenSessions({
    proxy: 'p1',
    domain: DOMAIN,
    trust: () => authority.ca,
    fetchStatement: async () => ({ statement: 'signed', assertion: '', validMs: HOUR_MS }),
    authorizer: { served: { apps: new Map() }, groupsOf: () => [] },
    refusal: (identity) => (removed.has(identity) ? 'the user was removed' : undefined),
    isDeactivated: (identity) => removed.has(identity),
  });
  t.after(() => sessions.close());
  const token = signer.accessToken({ user: 'alice', domain: DOMAIN, login: 'l1' }, HOUR_MS, Date.now() - 24 * HOUR_MS);
  const plain = { leaf: 'berlin', node: 'web', port: 80 };
  const lasting = { ...plain, signInTtlMs: 48 * HOUR_MS };
  const enter = async (cookieOf) => (await sessions.enter(token, 'photos.example', cookieOf)).kind;
  assert.equal(await enter(lasting), 'entered');
  for (const cookieOf of [undefined, plain, { ...plain, signInTtlMs: 23 * HOUR_MS }])
    assert.equal(await enter(cookieOf), 'refused', JSON.stringify(cookieOf));
  removed.add('user/alice');
  const reasonFor = async (text, cookieOf) => (await sessions.enter(text, 'photos.example', cookieOf)).reason;
  assert.equal(await reasonFor(token, lasting), 'deactivated');
  // Neither an expired token nor a damaged one tells anything about the account.
  assert.deepEqual(
    [await reasonFor(token, plain), await reasonFor(token.slice(0, -4), lasting)],
    [undefined, undefined],
  );
});

test('a return to earlier groups or app settings does not find the session that was cached for them', async (t) => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const token = signer.accessToken({ user: 'bob', domain: DOMAIN, login: 'l1' }, HOUR_MS);
  const photos = { leaf: 'berlin', node: 'web', port: 80, signInTtlMs: 48 * HOUR_MS };
  for (const [groups, app, expectedFetches] of [
    [[], photos, 1],
    [[], { ...photos, title: 'Photos' }, 1],
    [['admins'], photos, 2],
    [[], { ...photos, signInTtlMs: undefined }, 2],
    [[], { ...photos, signInTtlMs: HOUR_MS }, 2],
    [[], { ...photos, port: 81 }, 2],
    [[], undefined, 2],
  ]) {
    let fetches = 0;
    const authorizer = { findExpiry: () => undefined };
    const sessions = new TokenSessions({
      proxy: 'p1',
      domain: DOMAIN,
      trust: () => authority.ca,
      fetchStatement: async () => ({ statement: 'signed', assertion: String((fetches += 1)), validMs: HOUR_MS }),
      refusal: () => undefined,
      authorizer,
    });
    t.after(() => sessions.close());
    const change = (toGroups, toApp) => {
      Object.assign(authorizer, { groupsOf: () => toGroups, served: serve(new Map([['photos.example', toApp]])) });
      sessions.dropOutdated();
    };
    change([], photos);
    await sessions.enter(token, 'photos.example', photos);
    change(groups, app);
    change([], photos);
    const { assertion } = await sessions.enter(token, 'photos.example', photos);
    assert.equal(Number(assertion), expectedFetches, JSON.stringify([groups, app]));
  }
});

test('an assertion is soon replaced if it lists groups that this root proxy never saw, or outlasts the access', async (t) => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const token = signer.accessToken({ user: 'bob', domain: DOMAIN, login: 'l1' }, HOUR_MS);
  const exp = Math.floor((Date.now() + HOUR_MS / 4) / 1_000);
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  for (const [groups, endMs, expectedFetches] of [
    [['a', 'b'], undefined, 1],
    [undefined, undefined, 1],
    [['a', 'admins', 'b'], undefined, 2],
    [['a', 'b'], exp * 1_000, 1],
    [['a', 'b'], Date.now() + 60_000, 2],
  ]) {
    let fetches = 0;
    const assertion = `.${Buffer.from(JSON.stringify({ groups, exp })).toString('base64url')}.`;
    const apps = new Map([['photos.example', { leaf: 'berlin', node: 'web', port: 80 }]]);
    const sessions = new TokenSessions({
      proxy: 'p1',
      domain: DOMAIN,
      trust: () => authority.ca,
      fetchStatement: async () => ({ statement: String((fetches += 1)), assertion, validMs: HOUR_MS / 4 }),
      refusal: () => undefined,
      authorizer: { groupsOf: () => ['b', 'unconfirmed:no-db', 'a'], served: serve(apps), findExpiry: () => endMs },
    });
    await sessions.enter(token, 'photos.example');
    sessions.dropOutdated();
    nowMs += 5_000;
    await sessions.enter(token, 'photos.example');
    sessions.close();
    assert.equal(fetches, expectedFetches, JSON.stringify([groups, endMs]));
  }
});

test("a publication that returns to its address does not find the session of the address's user in between", async (t) => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const signed = new Map<string, string>();
  let publisher = 'ci';
  const sessions = new TokenSessions({
    proxy: 'p1',
    domain: DOMAIN,
    trust: () => authority.ca,
    async fetchStatement({ key }) {
      const login = { user: publisher, login: 'published 20000', loginAtMs: 0 };
      const statement = signer.session({ ...login, proxy: 'p1', key, only: 'web.berlin:80' }, HOUR_MS / 4);
      signed.set(statement, publisher);
      return { statement, assertion: '', validMs: HOUR_MS / 4 };
    },
    refusal: () => undefined,
  });
  t.after(() => sessions.close());
  const visit = async (user: string) => {
    const { userRequest } = await sessions.visit({ at: '20000', user, leaf: 'berlin', node: 'web', port: 80 });
    return signed.get(userRequest.who.value);
  };
  assert.equal(await visit('ci'), 'ci');
  publisher = 'alice';
  sessions.renewAll();
  assert.equal(await visit('alice'), 'alice');
  await eventually(() => signed.size === 3);
  publisher = 'ci';
  assert.equal(await visit('ci'), 'ci');
});

test("a user's sessions for the names of shares are limited, like those under a wildcard", async (t) => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const signer = new StatementSigner({ issuer: () => authority });
  const sessions = new TokenSessions({
    proxy: 'p1',
    domain: DOMAIN,
    trust: () => authority.ca,
    fetchStatement: async () => ({ statement: 'signed', assertion: '', validMs: HOUR_MS }),
    authorizer: { served: { apps: new Map([['wiki.example', {}]]) }, groupsOf: () => [] },
    refusal: () => undefined,
  });
  t.after(() => sessions.close());
  const token = signer.accessToken({ user: 'alice', domain: DOMAIN, login: 'l1' }, HOUR_MS);
  const hosts = Array.from({ length: 300 }, (_, index) => `${index}-alice-abcdefgh.share.example`);
  const answers = await Promise.all(hosts.map((host) => sessions.enter(token, host)));
  assert.ok(answers.some(({ detail }) => /too many new host names/.test(detail)));
  for (const app of ['', 'wiki.example']) assert.equal((await sessions.enter(token, app)).kind, 'entered');
});
