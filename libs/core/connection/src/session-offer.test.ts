import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SessionOffer } from './tls-sessions.ts';

test('behind a round-robin load balancer, only one short handshake is wasted on the other server', () => {
  const material = {};
  const session = { state: Buffer.alloc(1), period: { isResumable: true }, acceptedAt: Date.now() };
  new SessionOffer(material, 'root', true).replace(session);
  const connect = (mayBeShort, isReused) =>
    new SessionOffer(material, 'root', mayBeShort).settle({
      isSessionReused: () => isReused,
      destroy: () => undefined,
    });
  assert.deepEqual([connect(true, false), connect(false, true), connect(true, false)], [false, true, true]);
});
