import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { ForwardingError } from '../forwarding-error.ts';
import { Http1UpstreamClient } from './http1-client.ts';

const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok';
const RESPONSES = {
  '/events': 'HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n',
  '/poll': '',
  '/close': OK.replace('\r\n', '\r\nConnection: close\r\n'),
};
const STEP_MS = 50;

/**
 * Simulates a server that is 100 ms away. Beyond `capacity` it handles a connection as `excess` says. A `serial` server
 * takes that many milliseconds for one request after another.
 */
function simulate(
  t,
  { capacity = Infinity, excess = '', idleMs = Infinity, farewell = '', serial = 0, dialMs = 0 } = {},
) {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const seen = { open: new Set(), capacity, dials: 0, peak: 0, resets: 0, excess: 0, requests: 0, mayStayIdle: true };
  let freeAt = 0;
  const dial = async () => {
    if (dialMs > 0) await new Promise((resolve) => setTimeout(resolve, dialMs));
    seen.dials += 1;
    if (seen.open.size >= seen.capacity) seen.excess += 1;
    if (seen.open.size >= seen.capacity && excess === 'refuse') throw new ForwardingError('reset', 'refused');
    if (seen.open.size >= seen.capacity && excess === 'deny') throw new Error('denied');
    let answeredAt = Infinity;
    const serve = (target) => {
      const isExcess = [...seen.open].indexOf(stream) >= seen.capacity;
      if (isExcess && excess === 'backlog') return setTimeout(serve, STEP_MS, target);
      if (isExcess && excess === 'cut') return stream.destroy(new ForwardingError('tunnel-lost', 'denied'));
      if (isExcess || target === '/crash' || Date.now() - answeredAt >= idleMs) return stream.push(farewell || null);
      seen.requests += 1;
      freeAt = answeredAt = Math.max(freeAt, Date.now()) + serial;
      return setTimeout(() => stream.push(RESPONSES[target] ?? OK), freeAt - Date.now() + STEP_MS);
    };
    const stream = new Duplex({
      read() {},
      write(chunk, _encoding, done) {
        setTimeout(serve, STEP_MS, String(chunk).split(' ')[1]);
        done();
      },
      final(done) {
        seen.open.delete(stream);
        stream.push(null);
        done();
      },
    }).once('close', () => seen.open.delete(stream) && (seen.resets += 1));
    seen.peak = Math.max(seen.peak, seen.open.add(stream).size);
    return { stream, mayStayIdle: () => seen.mayStayIdle };
  };
  const client = new Http1UpstreamClient();
  const send = async ({ user = 'alice', method = 'GET', ...changes } = {}) => {
    const { signal } = new AbortController();
    const request = {
      method,
      target: '/',
      headers: [],
      isRepeatable: method === 'GET',
      signal,
      isMultiplexingBrowser: true,
    };
    const response = await client.send({ poolKey: user, serverKey: 'app', dial }, { ...request, ...changes });
    await text(response.body.chunks);
    await response.release();
    return response.status;
  };
  const pass = async (ms) => {
    for (let left = ms; left >= 0; left -= STEP_MS) {
      await new Promise(setImmediate);
      if (left > 0) t.mock.timers.tick(STEP_MS);
    }
  };
  /** Starts requests, and returns the number of each result after that much simulated time. */
  const run = async (count, ms, request) => {
    const results = {};
    const note = (result) => (results[result] = (results[result] ?? 0) + 1);
    for (let index = 0; index < count; index += 1)
      send(request).then(note, (error) => note(error.failure ?? error.name));
    await pass(ms);
    return results;
  };
  return { seen, run, pass, client };
}

for (const [name, server, request, ms, peak] of [
  ['a browser gains connections to a prompt server', {}, {}, 800, 48],
  ['a browser gains few connections to a server that queues', { serial: 100 }, {}, 21_000, 9],
  ['another client chooses its own concurrency', {}, { isMultiplexingBrowser: false }, 200, 128],
  ['requests do not wait for slow dials while a connection is free', { dialMs: 5_000 }, {}, 8_500, 6],
]) {
  test(name, async (t) => {
    const { seen, run } = simulate(t, server);
    assert.deepEqual([await run(200, ms, request), seen.peak], [{ 200: 200 }, peak]);
  });
}

for (const excess of ['refuse', 'close', 'backlog']) {
  test(`a device with seven sockets serves a whole page, if its answer to more is to ${excess} them`, async (t) => {
    const { seen, run } = simulate(t, { capacity: 7, excess });
    assert.deepEqual([await run(60, 15_000), seen.requests], [{ 200: 60 }, 60]);
    seen.excess = 0;
    assert.deepEqual([await run(60, 1_500), seen.excess], [{ 200: 60 }, 0]);
  });
}

test('a POST is not the first request on a connection that the device may have no socket for', async (t) => {
  const { seen, run } = simulate(t, { capacity: 7, excess: 'close' });
  assert.deepEqual([await run(60, 3_000, { method: 'POST' }), seen.requests], [{ 200: 60 }, 60]);
});

for (const method of ['GET', 'POST']) {
  test(`a small device that answers slowly loses no ${method}`, async (t) => {
    const { run } = simulate(t, { capacity: 7, excess: 'close', serial: 1_500 });
    assert.deepEqual(await run(20, 31_000, { method }), { 200: 20 });
  });
}

test('a POST does not take a connection that was opened on trial for a picture', async (t) => {
  const { run } = simulate(t, { capacity: 6, excess: 'close', dialMs: 50 });
  const pictures = await run(12, 0);
  assert.deepEqual([await run(20, 3_000, { method: 'POST' }), pictures], [{ 200: 20 }, { 200: 12 }]);
});

test('requests that queue behind slowly failing dials get the error of the dial', async (t) => {
  const { run } = simulate(t, { capacity: 0, excess: 'refuse', dialMs: 10_000 });
  assert.deepEqual(await run(48, 81_000), { reset: 48 });
});

for (const excess of ['deny', 'cut']) {
  test(`other users keep their speed if the proxy has to ${excess} one user's connections`, async (t) => {
    const { seen, run } = simulate(t, { capacity: 7, excess });
    assert.deepEqual(await run(60, 75_000), { 200: 60 });
    seen.capacity = Infinity;
    assert.deepEqual(await run(200, 800, { user: 'bob' }), { 200: 200 });
  });
}

for (const [target, waitMs] of [
  ['/events', 100],
  ['/poll', 1_000],
]) {
  test(`six open requests for ${target} hold up no others`, async (t) => {
    const { run } = simulate(t);
    await run(6, waitMs, { target });
    assert.deepEqual(await run(1, 100, { method: 'POST' }), { 200: 1 });
    assert.deepEqual(await run(6, 100), { 200: 6 });
  });
}

test('requests that look long-running on a slow link cause one dial at a time', async (t) => {
  const { seen, run } = simulate(t, { dialMs: 3_000 });
  await run(60, 8_000, { target: '/poll' });
  assert.equal(seen.dials, 7);
});

test('connections stay open between clicks while that is allowed, and none is reset', async (t) => {
  const { seen, run, pass } = simulate(t);
  await run(200, 60_000);
  assert.equal(seen.open.size, 48);
  await pass(15_000);
  await run(30, 60_000);
  assert.equal(seen.open.size, 6);
  seen.dials = 0;
  assert.deepEqual([await run(1, 15_000), seen.dials, seen.open.size], [{ 200: 1 }, 0, 1]);
  seen.mayStayIdle = false;
  await pass(250);
  assert.equal(seen.open.size, 0);
  await run(1, 200, { target: '/close' });
  assert.deepEqual([seen.open.size, seen.resets], [0, 0]);
});

for (const [name, server, gapMs, request, result, dials] of [
  ['a POST reuses a fresh connection', {}, 800, { method: 'POST' }, 200, 1],
  ['a POST avoids a connection that may have timed out', { idleMs: 1_000 }, 1_000, { method: 'POST' }, 200, 2],
  [
    'a POST keeps the connection that NTLM authenticated',
    {},
    2_000,
    { method: 'POST', isConnectionBound: true },
    200,
    1,
  ],
  ['a POST is not repeated', { idleMs: 0 }, 200, { method: 'POST' }, 'closed', 1],
  ['a GET is repeated if a reused connection closes', { idleMs: 0 }, 200, {}, 200, 2],
  [
    'a GET is repeated after the 408 of an idle connection',
    { idleMs: 0, farewell: OK.replace('200', '408') },
    200,
    {},
    200,
    2,
  ],
  ['a GET is not repeated once its response has begun', { idleMs: 0, farewell: 'SSH' }, 200, {}, 'not-http', 1],
  ['a GET is repeated only once', {}, 200, { target: '/crash' }, 'closed', 2],
  ['a GET is not repeated if a new connection closes', {}, 200, { target: '/crash', user: 'bob' }, 'closed', 2],
  ["an idle connection gives way to another user's", { capacity: 1, excess: 'close' }, 5_000, { user: 'bob' }, 200, 2],
  ['an idle connection gives way to a blocked one', { capacity: 1, excess: 'backlog' }, 200, { user: 'bob' }, 200, 2],
]) {
  test(name, async (t) => {
    const { seen, run } = simulate(t, server);
    await run(1, gapMs);
    assert.deepEqual([await run(1, 2_000, request), seen.dials], [{ [result]: 1 }, dials]);
  });
}

test('the queue has a bound and a deadline, and a cancelled request leaves it', async (t) => {
  const { run, pass } = simulate(t);
  await run(128, 100, { target: '/poll', isMultiplexingBrowser: false });
  const cancel = new AbortController();
  const cancelled = await run(1, 0, { signal: cancel.signal });
  cancel.abort();
  const results = await run(1_025, 59_000);
  assert.deepEqual([cancelled, results], [{ AbortError: 1 }, { 'too-many-requests': 1 }]);
  await pass(1_500);
  assert.deepEqual(results, { 'too-many-requests': 1_025 });
});

test('a POST is not sent on an idle connection that was destroyed in the same tick', async (t) => {
  const { seen, run } = simulate(t);
  await run(1, 200);
  for (const stream of seen.open) stream.destroy();
  assert.deepEqual([await run(1, 200, { method: 'POST' }), seen.dials], [{ 200: 1 }, 2]);
});
