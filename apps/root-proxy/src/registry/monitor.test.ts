import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listOwnProblems } from './monitor.ts';

test("another registry's own problems are reported, and those of the shared store are not", () => {
  const problems = ['store', 'rollback', 'backup'].map((component) => ({ component, detail: `${component} failed` }));
  const list = (report) => listOwnProblems({ registry: 'r2', problems: [], ...report }).map(({ detail }) => detail);
  assert.deepEqual(list({}), []);
  assert.deepEqual(list({ problems }), ['registry r2 reports: backup failed']);
  assert.deepEqual(list({ warnings: { audit: 'the disk is nearly full', lacksAuditFile: true } }), [
    'registry r2 reports: the disk is nearly full',
  ]);
});
