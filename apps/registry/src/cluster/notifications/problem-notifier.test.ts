import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
import { admin, workload } from '@xylem/wire/admin';
import { ProblemNotifier } from './problem-notifier.ts';

const MESSAGES = { ...admin, ...workload };

test('one of two registries reports that the store has failed, and that it has recovered', async (t) => {
  const records = new Map<string, string>();
  let isFull = false;
  let writes = 0;
  const store = {
    read: async (key, decode) => ({ record: decode(records.get(key)) }),
    list: async (prefix, decode) =>
      [...records].filter(([key]) => key.startsWith(prefix)).map(([, value]) => ({ record: decode(value) })),
    async commit({ steps: [{ key, value }] }) {
      await setImmediate();
      writes += 1;
      if (isFull) throw new Error('the disk is full');
      records.set(key, value);
    },
  };
  const messages: string[] = [];
  const receiver = { name: 'ops', createdAtMs: 1, failure: '' };
  for (const id of ['r1', 'r2']) {
    const notifier = new ProblemNotifier({
      settings: { id, notifications: { intervalMs: 1 } },
      telemetry: { log: { warn: () => undefined } },
      store,
      receivers: {
        subscribedTo: () => [receiver],
        records: { peek: () => receiver },
        send: async (_, { text }) => messages.push(text(String)) > 0,
      },
      sources: {
        async registry({ path }) {
          const name = `${path.split('/').at(-1)}Response`;
          return MESSAGES[name].fromPartial({ phase: 'steady' });
        },
      },
      isRolledBack: () => false,
      listEphemeralMachines: () => [],
      hasRootProxy: () => true,
      askRootProxy: async () => ({ status: 200, text: '{"problems":[],"incomplete":[]}' }),
    });
    t.after(() => notifier.close());
  }
  for (isFull of [false, true, false]) {
    writes = 0;
    await eventually(() => String(writes > 60), /true/);
  }
  assert.equal(messages.length, 2, messages.join('\n'));
  assert.match(messages[0], /r1 \(store\)\nthe disk is full/);
  assert.match(messages[1], /^Resolved .*r1 \(store\)$/);
});
