import assert from 'node:assert/strict';
import { test } from 'node:test';
import { eventually } from '@xylem/testkit/eventually';
import { OUTBOX_PREFIX } from '../../store/records/receiver-record.ts';
import { openRegistryStore } from '../../store/registry-store.ts';
import { STORES } from '../../testing/world.ts';
import { RequestOutbox } from './request-outbox.ts';

test('another registry sends what a stopped registry had not delivered, in order and only once', async (t) => {
  const store = openRegistryStore(await STORES[0].open(t), () => undefined);
  t.after(() => store.close());
  const sent: string[] = [];
  const open = (registry: string, hanging: string): RequestOutbox => {
    const outbox = new RequestOutbox({
      store,
      listReceivers: () => ['chat', 'phone'],
      deliver: async (receiver, kind, { id }) => {
        if (receiver === hanging) await new Promise(() => undefined);
        sent.push(`${registry} ${receiver} ${kind} ${id}`);
      },
    });
    t.after(() => outbox.close());
    return outbox;
  };
  const [first, second] = [open('r1', 'phone'), open('r2', '')];
  for (const kind of ['access.requested', 'access.approved'] as const) {
    const announcement = first.prepare(kind, () => ({ id: 'abc' }) as never);
    await store.commit(announcement.plan);
    announcement.send();
  }
  const [later, muchLater] = [Date.now() + 60_000, Date.now() + 120_000];
  await first.sweep(later);
  await second.sweep(later);
  assert.deepEqual(sent.splice(0), ['r1 chat access.requested abc', 'r1 chat access.approved abc']);

  first.close();
  await second.sweep(muchLater);
  await eventually('an empty outbox', async () => (await store.list(OUTBOX_PREFIX, String)).length === 0);
  assert.deepEqual(sent, ['r2 phone access.requested abc', 'r2 phone access.approved abc']);
});
