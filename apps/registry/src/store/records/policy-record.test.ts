import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import { decodePolicyRecord, encodePolicyRecord } from './policy-record.ts';

const record = { version: 1, setBy: 'user/alice', setAtMs: 1, text: 'a'.repeat(32), history: [] };

test('stores a policy without the key that release 0.8 rejects, and returns the text as it was written', () => {
  const upstream = "upstream: 'web.home:80'";
  const expected = readPolicy(`apps: { a.test: { ${upstream} }, b.test: { ${upstream} } }`).policy;
  for (const key of ['plainIdentityHeaders: true', String.raw`"plain\x49dentityHeaders": true`]) {
    const block = `apps:\n  a.test:\n    ${key} # why\n    ${upstream}\n  b.test:\n    ${upstream}\n    ${key}\n`;
    const flow = `apps: { a.test: { ${key}, ${upstream} }, b.test: { ${upstream}, ${key} } }`;
    for (const yaml of [block, block.replaceAll('\n', '\r\n'), flow]) {
      const stored = encodePolicyRecord({ ...record, yaml });
      assert.doesNotMatch(JSON.parse(stored).yaml, /Headers/);
      assert.deepEqual(readPolicy(JSON.parse(stored).yaml).policy, expected);
      assert.deepEqual(decodePolicyRecord(stored), { ...record, yaml });
    }
  }
});
