import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import type { ReadThrottleFactory } from './read-throttle.ts';
import { createConnectionFixture } from './testing/world.ts';

function readAll(socket: Socket): Promise<Buffer> {
  return new Promise((resolve) => {
    const parts: Buffer[] = [];
    socket.on('data', (part: Buffer) => parts.push(part));
    socket.once('end', () => resolve(Buffer.concat(parts)));
  });
}

for (const hops of [0, 1] as const) {
  test(`all data and both half-closes arrive when every read is throttled, over ${hops} extra hops`, async (t) => {
    let opened = 0;
    let closed = 0;
    const gate: ReadThrottleFactory = (go) => {
      opened += 1;
      let over = false;
      const passed = (): boolean => {
        if (!over) setImmediate(() => over || go());
        return over;
      };
      const close = (): void => {
        closed += Number(!over);
        over = true;
      };
      return { passed, close };
    };
    const world = await createConnectionFixture({ hops, gate });
    t.after(() => world.close());
    const { user, node, ends, hop } = await world.dial();
    const sent = randomBytes(3_000_000);
    user.end(sent);
    node.end(sent);
    const [atNode, atUser] = await Promise.all([readAll(node), readAll(user)]);
    assert.ok(atNode.equals(sent) && atUser.equals(sent));
    assert.ok((await ends).every(({ kind }) => kind === 'clean'));
    await hop?.closed;
    assert.deepEqual([opened, closed], [2 + 2 * hops, 2 + 2 * hops]);
  });
}
