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
  '/socket': 'HTTP/1.1 101 Switching Protocols\r\n\r\n',
  '/download': OK.slice(0, -1),
  '/close': OK.replace('\r\n', '\r\nConnection: close\r\n'),
};
const STEP_MS = 50;
const [GET, POST, PROGRAM] = [{}, { method: 'POST' }, { isMultiplexingBrowser: false }];
const [POLL, EVENTS] = [{ target: '/poll' }, { target: '/events' }];
/** A POST that declares this length, or none. */
const upload = (length) => ({
  ...POST,
  headers: length === undefined ? [] : [['Content-Length', `${length}`]],
  body: { chunks: [], trailers: () => [] },
});

/**
 * Simulates a server that is 100 ms away. Beyond `capacity` it handles a connection as `excess` says. A `serial` server
 * takes that many milliseconds for one request after another.
 */
function simulate(
  t,
  { capacity = Infinity, excess = '', idleMs = Infinity, farewell = '', serial = 0, dialMs = 0, delayMs = 0 } = {},
) {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  const seen = {
    open: new Set(),
    capacity,
    dials: 0,
    peak: 0,
    resets: 0,
    excess: 0,
    requests: 0,
    mayStayIdle: true,
    retiredDials: 0,
    expected: [],
  };
  let freeAt = 0;
  const dial = async (expectedDials) => {
    seen.expected.push(expectedDials);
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
      return setTimeout(() => stream.push(RESPONSES[target] ?? OK), freeAt - Date.now() + STEP_MS + delayMs);
    };
    const stream = new Duplex({
      read() {},
      write(chunk, _encoding, done) {
        if (String(chunk).includes(' HTTP/1.1')) setTimeout(serve, STEP_MS, String(chunk).split(' ')[1]);
        done();
      },
      final(done) {
        seen.open.delete(stream);
        stream.push(null);
        done();
      },
    }).once('close', () => seen.open.delete(stream) && (seen.resets += 1));
    seen.peak = Math.max(seen.peak, seen.open.add(stream).size);
    const number = seen.dials;
    const isRetired = () => number <= seen.retiredDials;
    return { stream, isRetired, mayStayIdle: () => seen.mayStayIdle, setIdle: (isIdle) => (seen.isIdle = isIdle) };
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
    if (response.body !== undefined) await text(response.body.chunks);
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
  ['a browser gets 48 connections', {}, GET, 700, 48],
  ['a browser gets more than six to a server that keeps none open', {}, { target: '/close' }, 1_700, 24],
  ['a browser gets six connections for requests that cannot be repeated', {}, POST, 3_400, 6],
  ['another client chooses its own concurrency', {}, PROGRAM, 200, 128],
  ['a browser keeps twelve connections if they are slow to open', { dialMs: 3_000 }, GET, 6_400, 12],
  ['a browser gets more if they open in time', { dialMs: 2_950, delayMs: 900 }, GET, 15_000, 48],
]) {
  test(name, async (t) => {
    const { seen, run } = simulate(t, server);
    assert.deepEqual([await run(200, ms, request), seen.peak], [{ 200: 200 }, peak]);
  });
}

for (const [name, first, count, ms, next, opened] of [
  ['a GET opens a connection beside 11 waiting requests', POLL, 11, 100, GET, 1],
  ['a GET waits beside 12', POLL, 12, 850, GET, 0],
  ['a GET does not wait for 12 long polls', POLL, 12, 1_000, GET, 1],
  ['a GET opens a connection beside 47 downloads', { target: '/download' }, 47, 500, GET, 1],
  ['a GET waits beside 48', { target: '/download' }, 48, 500, GET, 0],
  ['a GET passes a queue of POSTs', { ...POST, ...POLL }, 30, 100, GET, 1],
  ['a POST opens a connection beside 5 waiting requests', POLL, 5, 100, POST, 1],
  ['a POST waits beside 6', POLL, 6, 9_750, POST, 0],
  ['a POST does not wait for 6 long polls', POLL, 6, 10_000, POST, 1],
  ['a POST does not wait for 140 event streams', EVENTS, 140, 1_500, POST, 1],
  ["a program passes a browser's queue", POLL, 30, 100, PROGRAM, 1],
  ['a POST does not wait for 140 WebSockets', { target: '/socket', upgrade: 'websocket' }, 140, 3_000, POST, 1],
  ['a program opens a connection beside 127 long polls', { ...PROGRAM, ...POLL }, 127, 10_000, PROGRAM, 1],
  ['a program waits beside 128', { ...PROGRAM, ...POLL }, 128, 10_000, PROGRAM, 0],
  ['a program opens a connection beside 1,023 event streams', { ...PROGRAM, ...EVENTS }, 1_023, 900, PROGRAM, 1],
  ['a program waits beside 1,024', { ...PROGRAM, ...EVENTS }, 1_024, 900, PROGRAM, 0],
  ["a GET does not wait for another user's requests", POLL, 30, 100, { user: 'bob' }, 1],
]) {
  test(name, async (t) => {
    const { seen, run } = simulate(t);
    await run(count, ms, first);
    seen.dials = 0;
    assert.deepEqual([(await run(1, 100, next))[200] ?? 0, seen.dials], [opened, opened]);
  });
}

for (const [name, queued, next, passes] of [
  ['a small form passes uploads', upload(65_537), upload(65_536), true],
  ['a POST without a body passes uploads of unknown length', upload(), POST, true],
  ['an upload does not pass uploads', upload(), upload(65_537), false],
  ['a form does not pass forms', upload(1), POST, false],
]) {
  test(name, async (t) => {
    const { run } = simulate(t, { delayMs: 3_000 });
    await run(30, 100, queued);
    assert.deepEqual(await run(1, 6_200, next), passes ? { 200: 1 } : {});
  });
}

for (const [name, server, dials] of [
  ['a queue that stands still gains one connection each second', {}, 16],
  ['a queue that stands still gains none while a dial is slow', { dialMs: 2_500 }, 13],
]) {
  test(name, async (t) => {
    const { seen, run } = simulate(t, server);
    await run(30, 4_750, POLL);
    assert.equal(seen.expected.length, dials);
  });
}

test('a POST replaces an idle connection that is too old for it, while other requests are in progress', async (t) => {
  const { seen, run } = simulate(t);
  await run(6, 0, { target: '/download' });
  await run(1, 1_000);
  assert.deepEqual([await run(1, 100, POST), seen.dials, seen.peak], [{ 200: 1 }, 8, 7]);
});

test('a dial for a long queue announces further ones, up to the limit', async (t) => {
  const { seen, run } = simulate(t);
  await run(200, 1_000);
  assert.deepEqual(seen.expected.slice(0, 13), [0, 0, 0, 0, 0, 0, 2, 2, 3, 3, 3, 4, 36]);
  assert.equal(seen.expected.at(-1), 1);
});

for (const excess of ['refuse', 'close', 'backlog']) {
  test(`a device with seven sockets serves a whole page, if its answer to more is to ${excess} them`, async (t) => {
    const { seen, run } = simulate(t, { capacity: 7, excess });
    assert.deepEqual([await run(60, 4_000), seen.requests], [{ 200: 60 }, 60]);
    assert.ok(seen.peak <= 14, `${seen.peak} connections`);
  });
}

for (const [capacity, ms] of [
  [7, 2_000],
  [4, 3_000],
  [1, 11_000],
]) {
  test(`extra connections in the backlog of a server with ${capacity} workers do not wait a second each`, async (t) => {
    const { run } = simulate(t, { capacity, excess: 'backlog' });
    assert.deepEqual(await run(30, ms), { 200: 30 });
  });
}

for (const [name, server, peak] of [
  ['a slow dial holds browsers to six connections for only a minute', {}, 12],
  ['a slow dial does not shorten the hour after a refusal', { capacity: 7, excess: 'close' }, 6],
]) {
  test(name, async (t) => {
    const { seen, run, pass } = simulate(t, { dialMs: 3_000, ...server });
    await run(8, 1_000);
    await run(4, 55_000);
    seen.capacity = Infinity;
    for (const [user, expected] of [
      ['bob', 6],
      ['carol', peak],
    ]) {
      seen.expected = [];
      await run(30, 0, { ...POLL, user });
      assert.equal(seen.expected.length, expected);
      await pass(9_000);
    }
  });
}

for (const [name, server, first, isSmall] of [
  ['refuses an extra connection', { excess: 'refuse' }, GET, true],
  ['closes an extra connection', { excess: 'close' }, GET, true],
  ['answers an extra connection with 429', { farewell: OK.replace('200', '429') }, GET, true],
  ['answers an extra connection with 503', { farewell: OK.replace('200', '503') }, GET, true],
  ['answers an extra connection with 500', { farewell: OK.replace('200', '500') }, GET, false],
  ["closes a program's connection", { excess: 'close' }, PROGRAM, false],
  ["is beyond one user's limit", { excess: 'deny' }, GET, false],
  ["is cut off from one user's extra connection", { excess: 'cut' }, GET, false],
  ['closes extra connections that it has served', { capacity: Infinity, idleMs: 0 }, GET, false],
] as const) {
  test(`browsers are ${isSmall ? '' : 'not '}held to six connections to a server that ${name}`, async (t) => {
    const { seen, run } = simulate(t, { capacity: 7, ...server });
    const results = await run(30, 5_000, first);
    if (first === GET && server.farewell === undefined) assert.deepEqual(results, { 200: 30 });
    Object.assign(seen, { capacity: Infinity, dials: 0 });
    await run(30, 100, { ...POLL, user: 'bob' });
    assert.equal(seen.dials, isSmall ? 6 : 12);
  });
}

test('a small server is left six connections, and is tried again after an hour', async (t) => {
  const { seen, run, pass } = simulate(t, { capacity: 9, excess: 'close' });
  await run(60, 400);
  assert.equal(seen.open.size, 6);
  seen.capacity = Infinity;
  await run(20, 5_000, PROGRAM);
  assert.equal(seen.open.size, 6);
  for (const [ms, peak] of [
    [3_590_000, 6],
    [5_000, 12],
  ]) {
    t.mock.timers.tick(ms);
    await pass(0);
    seen.peak = 0;
    assert.deepEqual([await run(12, 500), seen.peak], [{ 200: 12 }, peak]);
  }
});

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
  assert.deepEqual(await run(48, 91_000), { reset: 48 });
});

test('connections stay open between clicks while that is allowed, and none is reset', async (t) => {
  const { seen, run, pass } = simulate(t);
  await run(200, 3_500, PROGRAM);
  assert.equal(seen.open.size, 128);
  await pass(60_000);
  assert.equal(seen.open.size, 48);
  seen.dials = 0;
  assert.deepEqual([await run(1, 15_000), seen.dials, seen.open.size], [{ 200: 1 }, 0, 1]);
  seen.mayStayIdle = false;
  await pass(250);
  assert.equal(seen.open.size, 0);
  await run(1, 200, { target: '/close' });
  assert.deepEqual([seen.open.size, seen.resets, seen.isIdle], [0, 0, true]);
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

for (const [name, breakIt] of [
  ['sends something unasked', (stream) => stream.push(OK)],
  ['closes', (stream) => stream.push(null)],
] as const) {
  test(`an idle connection is closed at once if the server ${name}`, async (t) => {
    const { seen, run, pass } = simulate(t);
    await run(1, 200);
    for (const stream of seen.open) breakIt(stream);
    await pass(0);
    assert.equal(seen.open.size, 0);
  });
}

for (const [name, idleMs, other, ms, isKept] of [
  ["another user's new connection is still young", 2_000, POLL, 750, true],
  ["another user's new connection has had no answer for 1 s", 2_000, POLL, 1_000, false],
  ["another user's download goes on", 2_000, { target: '/download' }, 3_000, true],
  ['another user dials within 4 s', 4_050, GET, 0, true],
  ['another user dials after 4 s', 4_100, GET, 0, false],
] as const) {
  test(`an idle connection ${isKept ? 'stays open' : 'gives way'} if ${name}`, async (t) => {
    const { seen, run } = simulate(t);
    await run(1, idleMs);
    const [idle] = seen.open;
    await run(1, ms, { ...other, user: 'bob' });
    assert.equal(seen.open.has(idle), isKept);
  });
}

test('a connection in use does not give way, and its owner may evict it only while it is idle', async (t) => {
  const { seen, run } = simulate(t, { delayMs: 5_000 });
  await run(1, 10_000);
  assert.equal(seen.isIdle, true);
  const results = await run(1, 0);
  assert.equal(seen.isIdle, false);
  await run(1, 5_100, { user: 'bob' });
  assert.deepEqual([results, seen.dials], [{ 200: 1 }, 2]);
});

test('a request that fails lets the next one start at once', async (t) => {
  const { seen, run, pass } = simulate(t);
  await run(7, 50, { ...POST, ...POLL });
  [...seen.open][0].destroy();
  await pass(0);
  assert.equal(seen.dials, 7);
});

test('a queued request starts once those before it have been open for 10 s', async (t) => {
  const { run, pass } = simulate(t);
  await run(6, 0, POLL);
  const results = await run(1, 9_950, POST);
  assert.deepEqual(results, {});
  await pass(150);
  assert.deepEqual(results, { 200: 1 });
});

test('a WebSocket stays open after it has left the pool', async (t) => {
  const { seen, run } = simulate(t);
  assert.deepEqual([await run(1, 5_000, { target: '/socket', upgrade: 'websocket' }), seen.open.size], [{ 101: 1 }, 1]);
});

test('a request that is already cancelled causes no dial', async (t) => {
  const { seen, run } = simulate(t);
  assert.deepEqual([await run(1, 0, { signal: AbortSignal.abort() }), seen.dials], [{ AbortError: 1 }, 0]);
});

test('a dial that fails after its request was cancelled takes no other request out of the queue', async (t) => {
  const { seen, run, pass } = simulate(t, { capacity: 0, excess: 'refuse', dialMs: 100 });
  const cancel = new AbortController();
  await run(1, 0, { signal: cancel.signal });
  cancel.abort();
  const results = await run(1, 100);
  seen.capacity = Infinity;
  await pass(200);
  assert.deepEqual(results, { 200: 1 });
});

test('without connections, the client keeps no timer', async (t) => {
  const { run, pass } = simulate(t);
  const cleared = t.mock.method(globalThis, 'clearInterval');
  await run(1, 0, { target: '/close' });
  await pass(250);
  assert.equal(cleared.mock.callCount(), 1);
  cleared.mock.restore();
});

test('closing the client closes idle connections at once, and the others after their requests', async (t) => {
  const { seen, run, pass, client } = simulate(t);
  await run(2, 200);
  const results = await run(1, 0);
  client.close();
  await pass(0);
  assert.equal(seen.open.size, 1);
  await pass(400);
  assert.deepEqual([results, seen.open.size], [{ 200: 1 }, 0]);
});

for (const request of [GET, POST])
  test(`a retired connection finishes its response, and gets no further ${request.method ?? 'GET'}`, async (t) => {
    const { seen, run, pass } = simulate(t);
    const first = await run(1, 50, request);
    seen.retiredDials = 1;
    await pass(100);
    assert.deepEqual([first, await run(1, 150, request)], [{ 200: 1 }, { 200: 1 }]);
    assert.deepEqual([seen.dials, seen.open.size], [2, 1]);
    seen.retiredDials = 2;
    await pass(250);
    assert.deepEqual([seen.open.size, seen.resets], [0, 0]);
  });
