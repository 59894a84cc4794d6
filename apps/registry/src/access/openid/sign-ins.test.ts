import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createRootCa, listRootNames } from '@xylem/pki';
import { evaluateGrant, readPolicy } from '@xylem/policy';
import { judgeSignIn, readLogin } from './sign-ins.ts';

const HOUR = 3_600_000;
const { pem } = await createRootCa('xylem.internal');
const [root] = listRootNames(pem);
const ada = { name: 'ada', groups: ['family'], email: 'ada@example.com' };
const login = {
  user: 'ada',
  userId: 'id',
  id: 'l',
  issuedAtMs: 0,
  expiresAtMs: Date.now() + HOUR,
  root,
  tokenHash: '',
};

function createDeps({ rule = '', more = '', refusal, id = 'id', mfaAtMs = 0, extendedMs = 0, users = [ada], by } = {}) {
  const { policy } = readPolicy(
    `apps: { wiki.example: wiki.home:80, mail.example: wiki.home:81 }\nrules: [{ name: r, allow: [ada], apps: [wiki.example], ${rule} }, ${more}]`,
  );
  const decideApp = (question) =>
    evaluateGrant(policy, { ...question, groups: [], aliases: [], isRecorded: false, isSealed: false }, Date.now());
  return {
    verifier: { accessToken: async () => ({ kind: 'verified', content: { user: 'ada', login: 'l', by }, root }) },
    trust: () => pem,
    callers: { refusal: () => refusal },
    directory: { get: () => ({ record: ada, state: { id } }) },
    activePolicy: { rules: { policy }, decisions: { decideApp }, users, user: () => users[0] },
    mfaSessions: { readByHash: async () => mfaAtMs },
    grants: { extendLogin: async () => extendedMs },
  };
}

test('a sign-in needs a valid login, the rule of the app and its second factor', async () => {
  const expired = { expiresAtMs: Date.now() - 1 };
  for (const [expected, state, changes = {}, host = 'wiki.example'] of [
    ['allowed', {}],
    ['ended', { refusal: 'the user is disabled' }],
    ['ended', { id: 'a later user of the name' }],
    ['ended', {}, { root: 'root/other' }],
    ['ended', {}, expired],
    ['allowed', { extendedMs: Date.now() + HOUR }, expired],
    ['denied', {}, {}, 'mail.example'],
    ['denied', {}, {}, 'removed.example'],
    ['denied', { more: '{ name: d, deny: [ada], sites: [home], nodes: [wiki] }' }],
    ['denied', { more: '{ name: s, seal: [ada], sites: [home], nodes: [wiki] }' }],
    ['needs-second-factor', { rule: 'mfa: 1h', mfaAtMs: Date.now() - 2 * HOUR }],
    ['allowed', { rule: 'mfa: 1h', mfaAtMs: Date.now() }],
  ]) {
    const { kind } = await judgeSignIn(createDeps(state), { ...login, ...changes }, host);
    assert.equal(kind, expected, JSON.stringify([state, changes, host]));
  }
});

test('an email address is withheld if another user has it, in any case', async () => {
  for (const [email, expected] of [
    ['bob@example.com', ada.email],
    ['ADA@example.com', undefined],
    [undefined, ada.email],
  ]) {
    const { claims } = await judgeSignIn(createDeps({ users: [ada, { name: 'bob', email }] }), login, 'wiki.example');
    assert.deepEqual([claims.email, claims.email_verified, claims.groups], [expected, expected && true, ['family']]);
  }
});

test("a revoked login, or that of an SSH key, is nobody's", async () => {
  assert.equal((await readLogin(createDeps(), 'token')).userId, 'id');
  for (const state of [{ by: 'ssh-key' }, { refusal: 'revoked' }])
    assert.equal(await readLogin(createDeps(state), 'token'), undefined);
});

test('access ends with the last rule that allows the app, or with the groups of a sign-on', async () => {
  const endMs = Math.floor(Date.now() / 1_000) * 1_000 + HOUR / 2;
  const rule = `until: '${new Date(endMs).toISOString()}'`;
  const signedOn = (groups, untilMs) => ({ users: [{ ...ada, external: { groups, untilMs } }] });
  for (const [state, expected] of [
    [{}, Infinity],
    [{ rule }, endMs],
    [{ rule, more: '{ name: always, allow: [ada], apps: [wiki.example] }' }, Infinity],
    [signedOn(['staff'], endMs), endMs],
    [signedOn(['staff'], 1), Infinity],
    [signedOn([], endMs), Infinity],
  ]) {
    const { accessUntilMs, untilMs } = await judgeSignIn(createDeps(state), login, 'wiki.example');
    assert.deepEqual([accessUntilMs, untilMs], [expected, login.expiresAtMs], JSON.stringify(state));
  }
});
