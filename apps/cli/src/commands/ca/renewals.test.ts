import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admin } from '@xylem/wire/admin';
import { awaitRenewals, listRenewing } from './renewals.ts';

const nowMs = Date.now();
const roots = [
  { fingerprint: 'aa11', state: 'previous' },
  { fingerprint: 'bb22', state: 'active' },
];
const seen = (identity: string, agoMs: number) => ({ identity, lastSeenMs: BigInt(nowMs - agoMs) });
const lagging = [seen('leaf/a/agent/on', 0), seen('leaf/a/agent/off', 60_000), seen('proxy/p1', 60_000)];
const authority = admin.GetAuthorityResponse.fromPartial({ roots, lagging });

test('a forced distrust waits only for running services, and only if it ends a rotation', () => {
  for (const [fingerprint, expected] of [
    ['aa', ['leaf/a/agent/on', 'proxy/p1']],
    ['SHA256:AA11', ['leaf/a/agent/on', 'proxy/p1']],
    ['bb', []],
    ['cc', []],
  ] as const)
    assert.deepEqual(listRenewing(authority, fingerprint, nowMs), expected, fingerprint);
});

test('a forced distrust says whom it may strand, and continues once they have renewed', async () => {
  const [answers, notes] = [[authority, { roots: authority.roots, lagging: [] }], [] as string[]];
  await awaitRenewals(
    async () => answers.shift(),
    'aa',
    (text) => notes.push(text),
  );
  assert.equal(answers.length, 0);
  assert.match(notes.join(), /proxy\/p1 to renew; any that do not will be stranded/);
});
