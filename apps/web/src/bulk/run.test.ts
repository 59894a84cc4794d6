import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runBulkAction } from './run.ts';
import type { BulkOptions, BulkResult } from './run.ts';

const NAMES = Array.from({ length: 200 }, (_, index) => `m${index}`);

async function run(options: Pick<BulkOptions, 'act'> & Partial<BulkOptions>) {
  const results: BulkResult[] = [];
  const defaults = { isFatal: () => false, signal: new AbortController().signal };
  await runBulkAction(NAMES, { ...defaults, ...options, onResult: (result) => results.push(result) });
  assert.deepEqual(results.map(({ name }) => name).sort(), NAMES.toSorted());
  return Object.groupBy(results, ({ outcome }) => outcome);
}

test('continues after a failure, and reports its cause', async () => {
  const { done, failed } = await run({
    act: (name) => (name === 'm7' ? Promise.reject(new Error('too many labels')) : Promise.resolve('')),
  });
  assert.equal(done?.length, 199);
  assert.deepEqual(failed, [{ name: 'm7', outcome: 'failed', detail: new Error('too many labels') }]);
});

test('sends no more requests after an error that would repeat', async () => {
  const results = await run({ act: () => Promise.reject(new Error('offline')), isFatal: () => true });
  assert.deepEqual([results.failed?.length, results['not-tried']?.length], [4, 196]);
});

test('reports the requests that were in flight when it was stopped', async () => {
  const stop = new AbortController();
  const act = (name: string): Promise<string> => {
    if (name === 'm9') stop.abort();
    return Promise.resolve('');
  };
  const results = await run({ act, signal: stop.signal });
  assert.deepEqual([results.done?.length, results['not-tried']?.length], [10, 190]);
});
