import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeIdentity, identityKey, planRevocation } from '@xylem/pki';
import { isRemovedEphemeralDevice } from './sweeper.ts';

const NAME = 'leaf/ci/agent/a1';

/** Revokes an identity and classifies the record that would be stored. */
function isRemoval(reason: string, code?: string): boolean {
  const key = identityKey(NAME);
  const [step] = planRevocation(NAME, { key, record: undefined, modRevision: 0n }, reason, 1_000, 1_000, code).steps;
  const record = step?.type === 'put' ? decodeIdentity(step.value) : undefined;
  assert.ok(record);
  return isRemovedEphemeralDevice(record);
}

test('the removal of an ephemeral device is recognized by its code, whatever its text', () => {
  assert.equal(isRemoval('reworded', 'ephemeral-offline'), true);
  assert.equal(isRemoval('stolen'), false);
});
