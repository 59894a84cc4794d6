import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { health } from '@xylem/wire';
import { handleUnary } from './handlers.ts';
import { within } from './testing/deadline.ts';
import { Echo } from './testing/echo.ts';
import { connectTo, createGrpcFixture, startServer } from './testing/pair.ts';

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = health.HealthCheckResponse_ServingStatus;
const ECHO_SERVICE = Echo.unary.path.split('/')[1] ?? '';
const world = await createGrpcFixture();

async function connected(t: TestContext) {
  const services = [handleUnary(Echo.unary, async (request) => request)];
  const { server, address } = await startServer(t, { tls: world.serverTls, services });
  const channel = await connectTo(t, world, { address });
  const check = async (service: string) => (await channel.unary(health.HealthService.check, { service }, 5_000)).status;
  const watch = (service: string) => {
    const stream = channel.stream(health.HealthService.watch);
    stream.send({ service });
    stream.end();
    const messages = stream[Symbol.asyncIterator]();
    return { closed: stream.closed, next: async () => (await within(messages.next(), 'a status')).value?.status };
  };
  return { server, check, watch };
}

test('Check reports readiness for the server and its services, and NOT_FOUND for other names', async (t) => {
  const { server, check } = await connected(t);
  assert.deepEqual([await check(''), await check(ECHO_SERVICE)], [SERVING, SERVING]);
  server.reportReadiness(() => false);
  assert.deepEqual([await check(''), await check(ECHO_SERVICE)], [NOT_SERVING, NOT_SERVING]);
  await assert.rejects(check('no.Such'), { code: Status.NOT_FOUND });
});

test('Watch sends the current status and each change, and ends when the server closes', async (t) => {
  const { server, watch } = await connected(t);
  let isReady = false;
  server.reportReadiness(() => isReady);
  const watcher = watch('');
  assert.equal(await watcher.next(), NOT_SERVING);
  isReady = true;
  assert.equal(await watcher.next(), SERVING);
  const closing = server.close(60_000);
  assert.equal(await watcher.next(), NOT_SERVING);
  assert.equal(await watcher.next(), undefined);
  assert.deepEqual(await watcher.closed, { kind: 'ended' });
  await within(closing, 'the shutdown');
});

test('Watch reports an unknown service as SERVICE_UNKNOWN', async (t) => {
  assert.equal(await (await connected(t)).watch('no.Such').next(), SERVICE_UNKNOWN);
});
