import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodePolicyRecord, encodePolicyRecord } from './policy-record.ts';

const record = { version: 1, setBy: 'user/alice', setAtMs: 1, text: 'a'.repeat(32), history: [] };

test('stores the spellings that every release reads, and returns the text as it was written', () => {
  const yaml = 'rules: [{ name: r, allow: [bob], sites: [berlin], nodes: [db], until: 2030-01-31 }] # sites';
  const stored = encodePolicyRecord({ ...record, yaml });
  assert.equal(
    JSON.parse(stored).yaml,
    'rules: [{ name: r, allow: [bob], leaves: [berlin], nodes: [db], until: 2030-01-31T23:59:59Z }] # sites',
  );
  assert.deepEqual(decodePolicyRecord(stored), { ...record, yaml });
});

test('stores a policy without newer spellings unchanged', () => {
  const plain = { ...record, yaml: 'rules: [{ name: r, allow: [bob], leaves: [berlin], nodes: [db] }]' };
  assert.deepEqual(JSON.parse(encodePolicyRecord(plain)), plain);
  assert.deepEqual(decodePolicyRecord(JSON.stringify(plain)), plain);
});
