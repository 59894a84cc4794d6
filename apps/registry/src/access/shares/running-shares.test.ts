import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { readNewPolicy } from '@xylem/policy';
import { RunningShares } from './running-shares.ts';

const RECORD = {
  host: '3000-alice-abcdefgh.share.example',
  target: { leaf: 'xylem-share-11111111111111111111111111111111', node: 'share', port: 3_000 },
  ...{ user: 'alice', audience: [], isPublic: false, run: 'one', loginAtMs: 1 },
};

for (const [name, state, isServed, ending] of [
  ['a share that the policy allows is served', {}, true],
  ['an ended share is not served', { record: { ended: 'was ended by root' } }, false],
  ['a held rollback suspends a share without ending it', { isHeld: true, refusal: 'rolled back' }, false],
  ['a revoked login ends a share', { refusal: 'revoked' }, false, /login/],
  ['a lapsed single sign-on ends a share', { user: { external: { confirmedAtMs: 1 } } }, false, /lapsed/],
  ['leaving the group ends a share', { groups: [] }, false, /policy/],
  ['a way that the policy lacks ends a share', { record: { isPublic: true } }, false, /policy/],
] as const)
  test(name, async (t) => {
    const record = { ...RECORD, ...state.record };
    const causes: string[] = [];
    const onChange = () => () => undefined;
    const mirror = {
      onChange,
      get: () => undefined,
      under: () => [],
      range: () => [],
      decodeUnder: (prefix: string) => (prefix.endsWith('/shares/') ? [record] : []),
    };
    const shares = new RunningShares({
      store: { mirror, read: async (key) => ({ key, record }), commit: async () => true },
      audit: { record: ({ details }) => causes.push(details.cause) },
      registry: 'r1',
      activePolicy: {
        rules: readNewPolicy('sharing: [{ allow: [group:dev], domain: share.example }]'),
        isHeld: state.isHeld,
        user: () => state.user,
        getUserGroups: () => state.groups ?? ['dev'],
        flush: () => false,
        onChange,
      },
      callers: { refusal: () => state.refusal },
    });
    t.after(() => shares.close());
    await nextTurn();
    assert.equal(shares.encoded.length, isServed ? 1 : 0);
    assert.match(causes.join(), ending ?? /^$/);
  });
