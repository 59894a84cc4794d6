import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isProxyName } from '@xylem/base';
import type { AgentId, InstanceNonce, LeafId, ProxyId } from '@xylem/base';
import * as fc from 'fast-check';
import {
  claimKey,
  memberKey,
  parseKey,
  MEMBERSHIP_PREFIX,
  MEMBERSHIP_PREFIX_END,
  decodeClaim,
  decodeMember,
  encodeMembershipRecord,
} from './records.ts';

const name = fc.stringMatching(/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/);
const proxy = name.filter(isProxyName).map((text) => text as ProxyId);
const big = fc.bigInt({ min: 0n, max: 2n ** 63n - 1n });
/** Converts to plain objects, for comparison with decoded records. */
const PLAIN = { noNullPrototype: true };
const nonce = fc.stringMatching(/^[A-Za-z0-9._:-]{1,64}$/).map((text) => text as InstanceNonce);

test('keys round-trip and are under the watched prefix', async () => {
  await fc.assert(
    fc.property(
      name.map((text) => text as LeafId),
      proxy,
      (leaf, id) => {
        assert.deepEqual(parseKey(memberKey(id)), { kind: 'member', proxy: id });
        assert.deepEqual(parseKey(claimKey({ leaf, proxy: id })), {
          kind: 'claim',
          claim: { leaf, proxy: id },
        });
        for (const key of [memberKey(id), claimKey({ leaf, proxy: id })])
          assert.ok(key >= MEMBERSHIP_PREFIX && key < MEMBERSHIP_PREFIX_END);
      },
    ),
  );
});

test('any other key is foreign', async () => {
  for (const key of [
    '',
    '/',
    MEMBERSHIP_PREFIX,
    '/xylem/v1/proxies/',
    '/xylem/v1/proxies/P',
    '/xylem/v1/proxies/a/b',
    '/xylem/v1/claims/a',
    '/xylem/v1/claims/a/B',
    '/xylem/v1/claims/a/b/',
    '/xylem/v1/claims/a/b/1',
    '/xylem/v2/any',
  ]) {
    assert.deepEqual(parseKey(key), { kind: 'foreign' }, key);
  }
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) =>
      assert.doesNotThrow(() => parseKey(`${MEMBERSHIP_PREFIX}${text}`)),
    ),
  );
});

test('records round-trip', async () => {
  const text = fc.string({ unit: 'binary', maxLength: 40 });
  const attendance = fc.record({ registry: text, boot: text, session: text, address: text, since: text }, PLAIN);
  const member = fc.record(
    {
      nonce,
      peerAddress: text,
      tunnelAddress: text,
      software: text,
      draining: fc.boolean(),
      attendance: fc.option(attendance, { nil: undefined }),
    },
    PLAIN,
  );
  const claim = fc.record({ agent: name.map((id) => id as AgentId), nonce: text, incarnation: big }, PLAIN);
  await fc.assert(
    fc.property(member, (record) => assert.deepEqual(decodeMember(encodeMembershipRecord(record)), record)),
  );
  await fc.assert(
    fc.property(claim, (record) => assert.deepEqual(decodeClaim(encodeMembershipRecord(record)), record)),
  );
});

test('decoding invalid input returns undefined and never throws', async () => {
  const hostile = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.json(),
    fc.constantFrom('null', '[]', '{"__proto__":{"nonce":"x"}}', '{"incarnation":"-1"}', '1e999'),
  );
  await fc.assert(
    fc.property(hostile, (text) => {
      assert.equal(decodeMember(text), undefined);
      assert.equal(decodeClaim(text), undefined);
    }),
  );
});
