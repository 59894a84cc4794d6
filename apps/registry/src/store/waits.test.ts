import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { embedded } from '../testing/world.ts';
import { openRegistryStore } from './registry-store.ts';
import { waitFor, withExplainedDeadline } from './waits.ts';

const NEVER = new Promise<never>(() => undefined);

test('a missed deadline names what took most of the time, not what came last', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const spend = (ms: number): Promise<void> => Promise.resolve().then(() => void (now += ms));
  const explain = (work: () => Promise<unknown>): Promise<unknown> =>
    withExplainedDeadline(work, 50, (problem) => assert.fail(problem)).catch((error: Error) => error.message);
  const late = 'the registry did not finish the request within 0.05 s';

  const hashThenStore = async (): Promise<void> => {
    await waitFor('password hashing', spend(45));
    await waitFor(
      'the store',
      spend(5).then(() => NEVER),
    );
  };
  assert.equal(await explain(hashThenStore), `${late}, and waited mostly for password hashing`);

  const overlapping = async (): Promise<void> => {
    const shared = spend(20);
    await Promise.all([waitFor('the store', shared), waitFor('the store', shared)]);
    await spend(30).then(() => NEVER);
  };
  assert.equal(await explain(overlapping), late);

  const other = sleep(0).then(() => waitFor('the store', spend(50)));
  assert.equal(await explain(() => other.then(() => NEVER)), late, 'the wait of another request was counted');
});

test('a request that the store leaves unanswered names the store', async (t) => {
  const records = await embedded(t);
  const connect = records.connect.bind(records);
  records.connect = (options) => Object.assign(connect(options), { run: () => NEVER });
  const store = openRegistryStore(records, () => undefined);
  t.after(() => store.close());
  const read = withExplainedDeadline(
    () => store.read('key', String),
    500,
    (problem) => assert.fail(problem),
  );
  await assert.rejects(read, /, and waited mostly for the store$/);
});
