import assert from 'node:assert/strict';
import { basename } from 'node:path';
import { test } from 'node:test';
import { createUnknownIdentity, encodeRecord, identityKey, revocationKey } from '@xylem/pki';
import { ChangeConfirmations } from './confirmations.ts';

test('a cloned root proxy is named once, until a minute after its last attempt to register', (t) => {
  t.mock.timers.enable({ apis: ['setInterval', 'Date'] });
  const confirmations = new ChangeConfirmations({
    store: { mirror: { onKeysChanged: () => undefined, under: () => [], behindMs: 0 } },
    replica: { listRunning: () => [], rollbackError: '' },
    metrics: { observe: () => undefined },
    flush: () => 0n,
  });
  t.after(() => confirmations.close());
  confirmations.refusedClone('p1', '192.0.2.7:40000');
  t.mock.timers.tick(50_000);
  confirmations.refusedClone('p1', '192.0.2.7:40001');
  t.mock.timers.tick(60_000);
  assert.deepEqual(confirmations.listWarnings(), [
    {
      component: 'membership',
      subject: 'p1',
      detail: 'a second root proxy named p1 runs at 192.0.2.7:40001; stop it, or have it join under a different name',
    },
  ]);
  t.mock.timers.tick(10_000);
  assert.deepEqual(confirmations.listWarnings(), []);
});

test('a root proxy that is lost before its first answer is named', (t) => {
  const stored = new Map();
  const confirmations = new ChangeConfirmations({
    store: {
      mirror: { onKeysChanged: () => undefined, get: () => undefined, under: () => [...stored.values()], revision: 7n },
      commit: async ({ steps: [{ key, value }] }) => stored.set(key, value),
    },
    replica: { listRunning: () => [], rollbackError: '' },
    metrics: { observe: () => undefined },
    flush: () => 7n,
  });
  t.after(() => confirmations.close());
  const session = { proxy: 'p2', ask: () => undefined };
  confirmations.attach(session);
  confirmations.detach(session, false);
  assert.match(confirmations.listWarnings()[0].detail, /^root proxy p2 has no connection to a registry/);
});

for (const [ageMs, behindMs, isAdvised] of [
  [10_000, 0, false],
  [840_000, 0, false],
  [960_000, 5_000, false],
  [960_000, 0, true],
] as const) {
  test(`revocation is advised: ${isAdvised}, after ${ageMs} ms with a store ${behindMs} ms behind`, (t) => {
    const under = () => [JSON.stringify({ proxy: 'p2', atMs: Date.now() - ageMs })];
    const confirmations = new ChangeConfirmations({
      store: { mirror: { onKeysChanged: () => undefined, get: () => undefined, under, behindMs } },
      replica: { listRunning: () => [], rollbackError: '' },
      metrics: { observe: () => undefined },
      flush: () => 0n,
    });
    t.after(() => confirmations.close());
    assert.equal(confirmations.listWarnings()[0].detail.includes('identities revoke'), isAdvised);
  });
}

for (const [issuedAtMs, lost] of [
  [500, []],
  [1_000, ['p2']],
] as const) {
  test(`after a revocation at 1000, an answer with a certificate of ${issuedAtMs} leaves [${lost.join()}] lost`, (t) => {
    const stored = new Map([['earlier', JSON.stringify({ proxy: 'p2', atMs: 600 })]]);
    const get = () => JSON.stringify({ identity: 'proxy/p2', beforeMs: 1_000, reason: '' });
    const confirmations = new ChangeConfirmations({
      store: {
        mirror: { onKeysChanged: () => undefined, get, under: () => [...stored.values()], revision: 7n },
        commit: async ({ steps: [{ key, value }] }) => stored.set(key, value),
      },
      replica: { listRunning: () => [], rollbackError: '' },
      metrics: { observe: () => undefined },
      flush: () => 7n,
    });
    t.after(() => confirmations.close());
    const session = { proxy: 'p2', issuedAtMs, ask: () => undefined };
    confirmations.attach(session);
    confirmations.answered(session, 7n);
    confirmations.detach(session, false);
    assert.deepEqual(confirmations.listLost(), lost);
  });
}

const HOUR_MS = 3_600_000;
for (const [name, { ageMs, site, isRevoked, wasConnected, isReplaced, wasTold }, expected] of [
  [
    'lost just now',
    { ageMs: 0 },
    /attic \(has no connection to a registry\); if it is gone for good.*revoke proxy\/attic$/,
  ],
  ['lost for two hours', { ageMs: 2 * HOUR_MS, site: 'home' }, /has no connection.*identities revoke proxy\/attic$/],
  ['lost for two months', { ageMs: 1_440 * HOUR_MS }, /has no connection/],
  ['lost and revoked', { ageMs: 1_000, isRevoked: true }, /^confirmed$/],
  ['cut off at its site and revoked', { ageMs: 1_000, site: 'home', isRevoked: true }, /has not learnt/],
  ['the same after its hour', { ageMs: 2 * HOUR_MS, site: 'home', isRevoked: true }, /^confirmed$/],
  ['revoked while connected', { ageMs: 1_000, site: 'home', isRevoked: true, wasConnected: true }, /has not learnt/],
  ['replaced while cut off', { ageMs: 1_000, site: 'home', isRevoked: true, isReplaced: true }, /replaced\) \(has not/],
  [
    'replaced, and refused when it returned',
    { ageMs: 1_000, site: 'home', isRevoked: true, isReplaced: true, wasTold: true },
    /^confirmed$/,
  ],
  [
    'revoked, and refused when it returned',
    { ageMs: 1_000, site: 'home', isRevoked: true, wasTold: true },
    /^confirmed$/,
  ],
] as const) {
  test(`a change is reported as enforced only if no root proxy may still serve: ${name}`, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const stored = new Map([['attic', JSON.stringify({ proxy: 'attic', atMs: Date.now() - ageMs, revision: '1' })]]);
    const identity = 'proxy/attic';
    const records = new Map([
      [identityKey(identity), encodeRecord({ ...createUnknownIdentity(identity, 0), site })],
      [revocationKey(identity), isRevoked && encodeRecord({ identity, beforeMs: Date.now(), reason: '' })],
    ]);
    const mirror = { onKeysChanged: () => undefined, trackOwnWrites: () => () => true, behindMs: 0, revision: 7n };
    const confirmations = new ChangeConfirmations({
      store: {
        mirror: { ...mirror, get: (key) => records.get(key), under: () => [...stored.values()] },
        commit: async ({ steps: [{ key, value }] }) => stored.set(basename(key), value ?? ''),
      },
      replica: { listRunning: () => [], rollbackError: '' },
      metrics: { observe: () => undefined },
      flush: () => 7n,
    });
    t.after(() => confirmations.close());
    const session = { proxy: 'attic', issuedAtMs: 0, ask: () => undefined };
    if (wasConnected) confirmations.attach(session);
    confirmations.detach(session, false);
    if (isReplaced) {
      const successor = { ...session, issuedAtMs: Date.now() + 1_000 };
      confirmations.attach(successor);
      confirmations.detach(successor, true);
    }
    if (wasTold) confirmations.refusedRevoked('attic');
    t.mock.timers.tick(10_000);
    assert.match((await confirmations.wait())?.warning ?? 'confirmed', expected);
    assert.equal(confirmations.listWarnings().length, expected.test('confirmed') ? 0 : 1, 'what doctor shows');
  });
}
