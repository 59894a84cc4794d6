import assert from 'node:assert/strict';
import { test } from 'node:test';
import { suggestProfileName } from './deployment.ts';

test('a new profile is named after the part of the host that tells deployments apart', () => {
  for (const [host, name] of [
    ['xylem.Staging.example.com', 'staging'],
    ['xylem-lab.example.com', 'lab'],
    ['default.example.com', 'example'],
    ['192.0.2.1', '192-0-2-1'],
    ['2001:db8::', '2001-db8'],
    ['xylem', 'other'],
    ['a'.repeat(63), 'a'.repeat(52)],
  ] as const)
    assert.equal(suggestProfileName(host), name);
});
