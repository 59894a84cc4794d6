import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import { OPENID_TOKENS_PREFIX } from '../../store/records/openid-records.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { STORES } from '../../testing/world.ts';
import { deleteExpiredRecords } from './expired-records.ts';

const DAY_MS = 86_400_000;
const NOW = 1_800_000_000_000;
const day = (days: number): number => NOW + days * DAY_MS;

const login = { issuedAtMs: NOW, notAfterMs: day(1), by: 'password', address: '', client: '', root: '', trust: 0 };
const names = { user: 'ada', userId: '', id: '', root: '', tokenHash: '' };
const signIn = { id: 's', host: 'wiki.example', clientCreatedAtMs: 0, untilMs: day(30) };
const token = { signIn: { ...signIn, login: { ...names, issuedAtMs: NOW, expiresAtMs: day(1), mfaAtMs: 0 } } };
const apiKey = { id: 'k', hash: '0'.repeat(64), account: 'ci', accountId: '1', createdAtMs: NOW, createdBy: '' };
const request = { id: 'r', key: '', state: 'denied', address: '', requestedAtMs: NOW, expiresAtMs: day(7) };

/** Each record, and the last day on which a sweep keeps it. */
const RECORDS = [
  ['logins/ada/1', login, 1],
  ['logins/ada/2', { ...login, apps: { 'wiki.example': day(30) } }, 30],
  [
    'delegations/ada/1',
    { parentAtMs: 0, delegation: { id: '0'.repeat(12), name: 'd', untilMs: day(2), scope: [] } },
    2,
  ],
  ['mfa-sessions/a', NOW, 30],
  ['mfa-sessions/unknown-time', 0, Infinity],
  ['tokens/a', { hash: 'a', role: 'agent', leaf: 'l', name: '', createdBy: '', expiresAtMs: day(1) }, 1],
  ['returns/proxy/p1', { identity: 'proxy/p1', recordedKey: '', renewedAtMs: 0, requests: [request] }, 14],
  ['api-keys/k', { ...apiKey, expiresAtMs: day(10), lastUsedAtMs: 0 }, 24],
  ['revocations/user/bob', { identity: 'user/bob', beforeMs: NOW, reason: '', untilMs: day(3) }, 10],
  ['revocations/user/old', { identity: 'user/old', beforeMs: NOW, reason: '' }, Infinity],
  ['logins/ada/damaged', 'x', Infinity],
  [`${OPENID_TOKENS_PREFIX}access/a`, { ...token, payload: { exp: day(1) / 1_000 } }, 1],
  [`${OPENID_TOKENS_PREFIX}refresh/a`, { ...token, payload: {} }, 30],
  [`${OPENID_TOKENS_PREFIX}revoked/a`, day(30), 30],
];

async function openStore(t, kind) {
  const backend = await kind.open(t);
  const store = openRegistryStore(backend, () => undefined);
  t.after(() => store.close());
  const keyOf = (name) => (name.startsWith('/') ? name : AUTHORITY_PREFIX + name);
  const put = (name, record) => {
    const step = { type: 'putFor', key: keyOf(name), value: JSON.stringify(record), ttlMs: 30 * DAY_MS };
    return store.commit({ compares: [], steps: [step] });
  };
  for (const [name, record] of RECORDS) await put(name, record);
  /** Sweeps at a time, when the identities were last swept at `trustedMs`, and names the records that remain. */
  return async (nowMs, trustedMs = nowMs) => {
    await put('pruned-before', trustedMs - DAY_MS);
    await deleteExpiredRecords({ backend, store, absenceMs: 0 }, nowMs);
    const reads = await Promise.all(RECORDS.map(([name]) => store.read(keyOf(name), String)));
    return RECORDS.filter((_, index) => reads[index].record !== undefined).map(([name]) => name);
  };
}

for (const kind of STORES)
  test(`each record goes at its own time, whatever is left of its lease, on ${kind.name}`, async (t) => {
    const sweep = await openStore(t, kind);
    for (const days of [0, 1, 1.1, 2, 2.1, 10, 10.1, 14, 14.1, 24, 24.1, 30, 30.1]) {
      const kept = RECORDS.filter(([, , lastDay]) => days <= lastDay).map(([name]) => name);
      assert.deepEqual(await sweep(day(days)), kept, `day ${days}`);
    }
  });

test('a clock that jumps a year ahead deletes no revocation, denial or API key', async (t) => {
  const sweep = await openStore(t, STORES[0]);
  const kept = await sweep(day(365), NOW);
  for (const name of ['revocations/user/bob', 'returns/proxy/p1', 'api-keys/k']) assert.ok(kept.includes(name), name);
});
