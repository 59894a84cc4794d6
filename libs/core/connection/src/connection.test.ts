import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { after, before, describe, test } from 'node:test';
import * as fc from 'fast-check';
import { readToEnd } from '@xylem/testkit';
import { createConnectionFixture } from './testing/world.ts';
import type { ConnectionFixture } from './testing/world.ts';

function sha(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}

/** Resolves with how a socket closes: 'end' for a FIN, otherwise the error code. */
function ending(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'error'));
    socket.once('end', () => resolve('end'));
    socket.resume();
  });
}

async function write(socket: Socket, chunks: readonly Uint8Array[]): Promise<void> {
  for (const chunk of chunks) if (!socket.write(chunk)) await once(socket, 'drain');
}

for (const hops of [0, 1] as const) {
  describe(`a connection over ${hops} extra hops`, () => {
    let world: ConnectionFixture;
    before(async () => {
      world = await createConnectionFixture({ hops });
    });
    after(() => world.close());

    test('delivers arbitrarily chunked data in both directions concurrently', async () => {
      const chunks = fc.array(fc.integer({ min: 1, max: 200_000 }), { maxLength: 12 });
      await fc.assert(
        fc.property(chunks, chunks, async (up, down) => {
          const upChunks = up.map((size) => randomBytes(size));
          const downChunks = down.map((size) => randomBytes(size));
          const { user, node, ends, hop } = await world.dial();
          const send = async (socket: Socket, parts: readonly Buffer[]): Promise<void> => {
            await write(socket, parts);
            socket.end();
          };
          const [atNode, atUser] = await Promise.all([
            readToEnd(node),
            readToEnd(user),
            send(user, upChunks),
            send(node, downChunks),
          ]);
          assert.equal(sha(atNode), sha(Buffer.concat(upChunks)));
          assert.equal(sha(atUser), sha(Buffer.concat(downChunks)));
          const [proxyEnd, agentEnd] = await ends;
          const [upBytes, downBytes] = [atNode.length, atUser.length];
          const clean = { kind: 'clean', reason: undefined, detail: '', lostSide: undefined, upBytes, downBytes };
          assert.deepEqual([proxyEnd, agentEnd], [clean, clean]);
          if (hop !== undefined) assert.deepEqual(await hop.closed, clean);
        }),
        { numRuns: 15 },
      );
    });

    test('preserves half-close: a user that ended first still receives 10 MB', async () => {
      const { user, node, ends } = await world.dial();
      user.end('question');
      assert.equal((await readToEnd(node)).toString(), 'question');
      const answer = randomBytes(10_000_000);
      const received = readToEnd(user);
      await write(node, [answer]);
      node.end();
      assert.equal(sha(await received), sha(answer));
      assert.deepEqual(
        (await ends).map((end) => end.kind),
        ['clean', 'clean'],
      );
    });

    test('preserves half-close: a node that ended first still receives 10 MB', async () => {
      const { user, node, ends } = await world.dial();
      node.end('banner');
      assert.equal((await readToEnd(user)).toString(), 'banner');
      const upload = randomBytes(10_000_000);
      const received = readToEnd(node);
      await write(user, [upload]);
      user.end();
      assert.equal(sha(await received), sha(upload));
      assert.deepEqual(
        (await ends).map((end) => end.kind),
        ['clean', 'clean'],
      );
    });

    test('turns a reset of the node into a reset of the user', async () => {
      const { user, node, ends } = await world.dial();
      user.write('hello');
      await once(node, 'data');
      const ended = ending(user);
      node.resetAndDestroy();
      assert.equal(await ended, 'ECONNRESET');
      assert.deepEqual(
        (await ends).map((end) => [end.kind, end.reason]),
        [
          ['reset', 'peer-reset'],
          ['reset', 'peer-reset'],
        ],
      );
    });

    test('turns a reset of the user into a reset of the node', async () => {
      const { user, node, ends } = await world.dial();
      user.write('hello');
      await once(node, 'data');
      const ended = ending(node);
      user.resetAndDestroy();
      assert.equal(await ended, 'ECONNRESET');
      assert.deepEqual(
        (await ends).map((end) => end.reason),
        ['peer-reset', 'peer-reset'],
      );
    });

    test('resets both ends with the reason when the connection is aborted', async () => {
      const { user, node, atProxy, ends } = await world.dial();
      const both = Promise.all([ending(user), ending(node)]);
      atProxy.abort('drain-deadline', 'this root proxy stops');
      assert.deepEqual(await both, ['ECONNRESET', 'ECONNRESET']);
      assert.deepEqual(
        (await ends).map((end) => end.reason),
        ['drain-deadline', 'drain-deadline'],
      );
    });

    test('resets a half-closed connection whose open direction fails', async () => {
      const { user, node, ends } = await world.dial();
      user.end('request');
      assert.equal((await readToEnd(node)).toString(), 'request');
      const ended = ending(user);
      node.resetAndDestroy();
      assert.equal(await ended, 'ECONNRESET');
      assert.deepEqual(
        (await ends).map((end) => end.kind),
        ['reset', 'reset'],
      );
    });
  });
}

describe('a tunnel that is lost', () => {
  test('A26: resets the user, never a clean end', async () => {
    const world = await createConnectionFixture();
    const { user, node, ends } = await world.dial();
    node.write('part of an answer');
    await once(user, 'data');
    const both = Promise.all([ending(user), ending(node)]);
    world.cutLanes();
    assert.deepEqual(await both, ['ECONNRESET', 'ECONNRESET']);
    assert.deepEqual(
      (await ends).map((end) => end.reason),
      ['tunnel-lost', 'tunnel-lost'],
    );
    await world.close();
  });

  test('A26: resets the user when bytes went missing', async () => {
    // Shorten the payload from two bytes to one, while the end message still reports two.
    const world = await createConnectionFixture({
      tamper: (bytes) =>
        bytes.includes('AB') ? Buffer.concat([Buffer.from([0, 0, 0, 1, 0x41]), bytes.subarray(6)]) : bytes,
    });
    const { user, node, ends } = await world.dial();
    const ended = ending(user);
    node.end('AB');
    assert.equal(await ended, 'ECONNRESET');
    assert.deepEqual(
      (await ends).map((end) => end.reason),
      ['data-loss', 'data-loss'],
    );
    await world.close();
  });

  test('A7: resets both ends on an invalid frame', async () => {
    const world = await createConnectionFixture({
      tamper: (bytes) => (bytes.includes('x') ? Buffer.alloc(5, 0xff) : bytes),
    });
    const { user, node, ends } = await world.dial();
    const both = Promise.all([ending(user), ending(node)]);
    node.write('x');
    assert.deepEqual(await both, ['ECONNRESET', 'ECONNRESET']);
    assert.equal((await ends)[0]?.reason, 'protocol-error');
    await world.close();
  });
});

describe('connection shutdown patterns of real programs', () => {
  test('a lane serves one connection after another, and none after a reset', async () => {
    const world = await createConnectionFixture();
    for (let round = 0; round < 20; round += 1) {
      const { user, node, ends } = await world.dial();
      user.end('ping');
      assert.equal((await readToEnd(node)).toString(), 'ping');
      node.end('pong');
      assert.equal((await readToEnd(user)).toString(), 'pong');
      await ends;
    }
    assert.equal(world.lanesOpened, 1);
    const last = await world.dial();
    last.user.resetAndDestroy();
    await last.ends;
    await world.dial();
    assert.equal(world.lanesOpened, 2);
    await world.close();
  });

  test('delivers the response of a node that closes before reading all input', async () => {
    const world = await createConnectionFixture();
    for (let round = 0; round < 50; round += 1) {
      const { user, node, ends } = await world.dial();
      let answer = '';
      user.on('data', (part: Buffer) => (answer += part.toString()));
      const ended = ending(user);
      // Exceed all intermediate buffers, so that the user is still writing when the node closes.
      for (let part = 0; part < 64; part += 1) user.write(Buffer.alloc(65_536));
      node.once('readable', () => {
        node.write('413 too large', () => node.destroy());
      });
      await ended;
      await ends;
      assert.equal(answer, '413 too large');
    }
    await world.close();
  });
});
