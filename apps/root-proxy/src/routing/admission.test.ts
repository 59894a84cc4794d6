import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publicationLoginId } from '@xylem/api';
import { DialAdmission } from './admission.ts';
import { DialQuotas } from './quotas.ts';

test("visitors that a full site refuses do not use up the site's dial rate", () => {
  const perLeaf = { connections: 5, dialsPerSecond: 1, dialBurst: 10 };
  const admission = new DialAdmission({
    self: 'p1',
    quotas: new DialQuotas({ perLeaf, perUser: { connections: 100, dialsPerSecond: 1_000, dialBurst: 2_000 } }),
    maxOpen: 100,
    authorizer: {},
    sealed: { evictIdle: () => false },
    count: () => ({ open: 0, pending: 0 }),
  });
  const dial = (login?: string) => admission.admit({ leaf: 'berlin', user: 'alice', hops: 0, login }, () => true);
  for (let visitors = 0; visitors < 100; visitors += 1) {
    const visitor = dial(publicationLoginId('shop'));
    if (visitor.kind === 'granted') visitor.share.allowEviction(visitor.leave);
  }
  assert.partialDeepStrictEqual(dial(), { kind: 'granted', waitMs: 0 });
});
