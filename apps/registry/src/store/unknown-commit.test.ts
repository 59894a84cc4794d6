import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StoreOperation, StoreOutcome } from '@xylem/store/types';
import { toRequestError } from '../error-mapping.ts';
import { embedded } from '../testing/world.ts';
import { StoreDownError, openRegistryStore } from './registry-store.ts';
import { trackRequest } from '../error-mapping.ts';
import { noteChange } from './request-progress.ts';
import { planWrite } from './transaction.ts';

const KEY = '/test/key';
const UNKNOWN: StoreOutcome = { status: 'unknown', detail: 'no answer' };
const FULL: StoreOutcome = { status: 'failed', cause: 'no-space', detail: 'full' };
const OVERWRITE: StoreOperation = {
  type: 'txn',
  compares: [],
  success: [{ type: 'put', key: KEY, value: 'other', lease: 0n }],
  failure: [],
};

/** What happens to each request to the store, in order. Later requests pass. */
type Fate = 'lost' | 'answer-lost' | 'overwritten' | 'overtaken' | 'refused' | 'passes';

const describeFailure = (error: unknown): string => toRequestError(error)?.reason ?? 'failed';

for (const [fates, expected] of [
  [['lost'], true],
  [['answer-lost'], true],
  [['overtaken'], false],
  [['refused'], 'failed'],
  [['overwritten'], 'unanswered'],
  [['answer-lost', 'refused'], 'unanswered'],
  [['lost', 'passes', 'refused'], 'unanswered'],
] satisfies [Fate[], boolean | string][])
  test(`a commit whose requests are ${fates.join(', ')} ends as ${expected}`, async (t) => {
    const records = await embedded(t);
    const left: Fate[] = [...fates];
    const connect: typeof records.connect = (options) => {
      const client = records.connect(options);
      const run = client.run.bind(client);
      client.run = async (operation, timeoutMs) => {
        const fate = left.shift() ?? 'passes';
        if (fate === 'lost' || fate === 'refused') return fate === 'lost' ? UNKNOWN : FULL;
        if (fate === 'overtaken') await run(OVERWRITE, timeoutMs);
        const outcome = await run(operation, timeoutMs);
        if (fate === 'overwritten') await run(OVERWRITE, timeoutMs);
        return fate === 'passes' || fate === 'overtaken' ? outcome : UNKNOWN;
      };
      return client;
    };
    const store = openRegistryStore({ ...records, connect }, () => undefined);
    t.after(() => store.close());
    const plan = planWrite({ key: KEY, record: undefined, modRevision: 0n, lease: 0n }, 'own');
    assert.equal(await store.commit(plan).catch(describeFailure), expected);
  });

for (const hasChanged of [false, true])
  test(`an outage ${hasChanged ? 'after a change leaves the outcome open' : 'before any change is a failure'}`, async () => {
    const handle = (): never => {
      if (hasChanged) noteChange();
      throw new StoreDownError('no answer');
    };
    assert.equal(await trackRequest(handle).catch(describeFailure), hasChanged ? 'unanswered' : 'failed');
  });
