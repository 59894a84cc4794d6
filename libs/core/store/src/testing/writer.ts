import type { TxnStep } from '../types.ts';
import { openEmbeddedStore } from '../embedded/store.ts';

/**
 * A child process for tests to kill. It opens the store in the given directory and prints `open`, then writes key
 * pairs, each in one transaction, and prints `pair value revision` for each acknowledged write.
 */
const WRITERS = 8;
const [dataDir = '', round = ''] = process.argv.slice(2);
const store = openEmbeddedStore({ dataDir });
const client = store.connect({
  watched: { start: '', end: '~' },
  now: () => performance.now(),
  onNotification: () => undefined,
});
process.stdout.write('open\n');

function put(key: string, value: string): TxnStep {
  return { type: 'put', key, value, lease: 0n };
}

async function write(name: string): Promise<never> {
  for (let index = 0; ; index += 1) {
    const value = `${name}.${index}`;
    const pair = `${name}/${index % 20}`;
    const success = [put(`${pair}/left`, value), put(`${pair}/right`, value)];
    const outcome = await client.run({ type: 'txn', compares: [], success, failure: [] }, 1_000);
    if (outcome.status !== 'done') throw new Error(outcome.detail);
    process.stdout.write(`${pair} ${value} ${outcome.header.revision}\n`);
  }
}

await Promise.all(Array.from({ length: WRITERS }, (_, writer) => write(`r${round}w${writer}`)));
