import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import type { AcceptedHello } from './hello.ts';
import { Tunnel } from './tunnel.ts';
import type { AgentMessage, ControlStream } from './tunnel.ts';

test('PONGs are read immediately, and all other messages from an agent are rate limited', async () => {
  const asked: bigint[] = [];
  const stream = {
    send: ({ kind }: { kind?: AgentMessage }) => kind?.$case === 'ping' && asked.push(kind.value.nonce),
    end: () => undefined,
    closed: Promise.resolve({ kind: 'ended' }),
  } as unknown as ControlStream;
  let others = 0;
  const tunnel = new Tunnel({
    stream,
    hello: {} as AcceptedHello,
    connection: { socket: new Socket(), via: undefined },
    liveness: { intervalMs: 60_000, deadAfterMs: 60_000 },
    observer: {
      leaving: () => undefined,
      restMs: () => {
        others += 1;
        return 0;
      },
      pinged: () => undefined,
      alive: () => undefined,
      rejected: () => undefined,
      ended: () => undefined,
    },
  });
  for (let terminal = 0; terminal < 8; terminal += 1) tunnel.challenge();
  async function* messages() {
    for (const nonce of [...asked, 1n, 2n]) yield { kind: { $case: 'pong', value: { nonce } } as const };
  }
  await tunnel.run(messages());
  assert.deepEqual([asked.length, others], [8, 2]);
});
