import assert from 'node:assert/strict';
import { test } from 'node:test';
import { carry } from '@xylem/wire';
import { describeDial } from './dial-details.ts';

test('an agent cannot pass off a connection that the root proxy carries as a probe', () => {
  const grant = { ...carry.Grant.decode(Buffer.alloc(0)), isProbe: true };
  const target = { leaf: 'berlin', node: 'web', port: 22 };
  const dial = { ...target, user: 'alice', userRequest: {}, source: '', hops: 0, traceparent: '', grant };
  const context = { labels: undefined, approvedRequests: [] };
  assert.equal(describeDial({ ...dial, seal: {} }, context)['probe'], true);
  assert.equal(describeDial(dial, context)['probe'], undefined);
});
