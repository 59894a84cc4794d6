// @test-alone: it measures the memory or the descriptors of its process.
import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Lane } from '@xylem/connection';
import type { SecuredConnection } from '@xylem/connection';
import { retainedHeapBytes } from '@xylem/testkit';
import type { DialRouter } from '../routing/router.ts';
import { ProxyLaneServer, readOpenRequest, serveDial } from './lane-server.ts';
import type { DialCaller, ProxyLaneServerDeps } from './lane-server.ts';
import { buildOpenMessage } from '../testing/user-channel.ts';

const DOMAIN = 'xylem.internal';
const DETAIL_LENGTH = 10_000;

test('an open lane retains no state from finished dials', async () => {
  const [stream, far] = duplexPair();
  far.resume();
  const lane = new Lane(stream);
  let dials = 0;
  const detailOfItsOwn = (): string => Buffer.alloc(DETAIL_LENGTH, String((dials += 1))).toString('latin1');
  const service: Pick<DialRouter, 'dial'> = {
    dial: () => ({
      answer: Promise.resolve({ outcome: 'refused', detail: detailOfItsOwn(), via: [] }),
      abandon: () => undefined,
    }),
  };
  const open = readOpenRequest(lane, buildOpenMessage(undefined));
  assert.ok(open !== undefined);
  const asker: DialCaller = {
    user: 'alice',
    userRequest: { who: undefined, signature: undefined },
    source: 'test',
    hops: 0,
  };
  await serveDial(lane, open, asker, service);
  const before = retainedHeapBytes();
  for (let count = 0; count < 1_000; count += 1) await serveDial(lane, open, asker, service);
  const kept = retainedHeapBytes() - before;
  assert.ok(kept < 100 * DETAIL_LENGTH, `${kept} bytes are kept`);
  lane.close();
});

test('sends heartbeats to users but never to peers, whose lanes may switch to raw relayed bytes', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  const guard = { domain: DOMAIN, denied: () => undefined };
  const lanes = new ProxyLaneServer({
    peers: {},
    guard,
    revoked: { refusal: () => undefined },
    lifetime: {},
  } as unknown as ProxyLaneServerDeps);
  t.after(() => lanes.close());
  const [user, proxy] = ['user/alice', 'proxy/p2'].map((name) => {
    const [near, far] = duplexPair();
    const peer = { uris: [`spiffe://${DOMAIN}/${name}`], address: 'test' } as unknown as SecuredConnection['peer'];
    void lanes.serve(new Lane(near), peer, 'peer');
    return far;
  });
  t.mock.timers.tick(10_000);
  await setImmediate();
  assert.ok(user !== undefined && user.readableLength > 0);
  assert.equal(proxy?.readableLength, 0);
});
