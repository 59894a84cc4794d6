import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { DatabaseError } from '../types.ts';
import { Framer } from './framer.ts';
import { GSS_REQUEST, SSL_REQUEST, encodeMessage } from './messages.ts';
import { Relay } from './relay.ts';
import { RequestObserver } from './requests.ts';
import { readStartup } from './startup.ts';
import { SYNC, bind, execute, parse, query, run, startup } from './testing/client-messages.ts';
import { MemoryLog } from './testing/memory-log.ts';
import { seededIntegers } from './testing/random.ts';

const NEVER = new AbortController().signal;
const replies = (...texts: string[]) =>
  Buffer.concat(texts.map((text) => encodeMessage(text.charAt(0), text.slice(1))));
const REQUESTS = Buffer.concat([
  query("SELECT 'é'"),
  run('SELECT $1, $2, $3', 'a', null, ''),
  run('bad'),
  run('next'),
  SYNC,
  encodeMessage('F', 952, Buffer.of(0, 1, 0, 1, 0, 1), 4, 7, Buffer.of(0, 1)),
]);
const REPLIES = replies('T', 'D', 'CSELECT 1', 'Z', '1', '2', 'N', 'CSELECT 0', 'EC42601', 'Z', 'V', 'Z');

function observe(requests: Buffer, answers: Buffer, size: () => number): string[] {
  const log = new MemoryLog();
  const observer = new RequestObserver(log);
  const feed = (framer: Framer, bytes: Buffer): void => {
    for (let at = 0, count = 1; count > 0 && at < bytes.length; at += count)
      count = framer.push(bytes.subarray(at, at + size()));
  };
  try {
    feed(new Framer('client', observer), requests);
    feed(new Framer('server', observer.replies), answers);
    return log.lines;
  } catch (error) {
    if (!(error instanceof DatabaseError)) throw error;
    return [...log.lines, error.message];
  }
}

function mutate(valid: Buffer, random: (bound: number) => number): Buffer {
  const bytes = Buffer.from(valid);
  for (let left = random(4); left > 0; left -= 1)
    bytes[random(bytes.length)] = [0, 255, random(32), 65 + random(26)][random(4)] ?? 0;
  return random(4) > 0
    ? bytes
    : Buffer.concat([bytes.subarray(0, random(bytes.length)), bytes.subarray(random(bytes.length))]);
}

function startRelay() {
  const [client, near] = duplexPair();
  const [far, server] = duplexPair();
  const log = new MemoryLog();
  const received: Buffer[] = [];
  client.resume();
  server.on('data', (chunk: Buffer) => received.push(chunk)).on('error', () => undefined);
  return {
    client,
    server,
    log,
    result: new Relay(near, far, log).run(NEVER),
    forwarded: () => Buffer.concat(received),
  };
}

test('records statements that arrive a byte at a time', () => {
  assert.deepEqual(
    observe(REQUESTS, REPLIES, () => 1),
    [
      "SELECT 'é' -> done 1",
      'SELECT $1, $2, $3 ["a",null,""] -> done 0',
      'bad -> failed 42601',
      'next -> skipped',
      'FASTPATH FUNCTION 952 ["\\\\x00000007"] -> done',
    ],
  );
});

test('fuzz: damaged streams give the same statements or protocol error however they are split', () => {
  const random = seededIntegers(1);
  for (let round = 0; round < 2000; round += 1) {
    const [requests, answers] = [mutate(REQUESTS, random), mutate(REPLIES, random)];
    assert.deepEqual(
      observe(requests, answers, () => 1 + random(12)),
      observe(requests, answers, () => 65_536),
      `round ${round}`,
    );
  }
});

test('fuzz: a damaged startup packet is read or refused', async () => {
  const random = seededIntegers(2);
  const valid = Buffer.concat([
    encodeMessage('', GSS_REQUEST),
    encodeMessage('', SSL_REQUEST),
    startup('database', 'shop', 'options', '-c a=b'),
  ]);
  const outcomes = new Set<unknown>();
  for (let round = 0; round < 500; round += 1) {
    const [client, near] = duplexPair();
    client.end(mutate(valid, random));
    outcomes.add(
      await readStartup(near, NEVER).then(
        () => 'read',
        (error: unknown) => (error instanceof DatabaseError ? 'refused' : error),
      ),
    );
  }
  assert.deepEqual(outcomes, new Set(['read', 'refused']));
});

test('marks a parameter that is cut, and reads the next', () => {
  assert.deepEqual(
    observe(run('q', 'x'.repeat(5000), 'y'), replies(), () => 999),
    [`q ["${'x'.repeat(4096)}…","y"]`],
  );
});

test('refuses to run a portal whose parameters it had no room for', () => {
  const binds = Array.from({ length: 257 }, (_, index) => bind(`p${index}`, '', 'v'));
  assert.match(
    observe(Buffer.concat([...binds, execute('p0')]), replies(), () => 999).join(),
    /^cannot record the parameters/,
  );
});

test('A210: a refused Parse cannot disguise the prepared statement that runs', async () => {
  const { client, server, log, forwarded } = startRelay();
  const sent = Buffer.concat([parse('a', 'DELETE'), SYNC, parse('a', 'SELECT'), SYNC, bind('', 'a'), execute()]);
  client.write(sent);
  await nextTurn();
  assert.deepEqual(forwarded(), sent.subarray(0, -1));
  server.write(replies('1', 'Z', 'EC42P05', 'Z'));
  await nextTurn();
  assert.deepEqual(forwarded(), sent);
  assert.deepEqual(log.lines, ['SELECT -> failed 42P05', 'DELETE']);
});

test('A211: no PostgreSQL statement is forwarded after its recording has failed', async () => {
  const { client, log, result, forwarded } = startRelay();
  log.needsDrain = true;
  log.drain.resolve(new Error('the storage is full'));
  client.write(query('DELETE'));
  assert.equal((await result)?.message, 'cannot record the session: the storage is full');
  assert.equal(forwarded().length, 0);
});

test('waits for a congested recording, and then forwards everything before the end of the stream', async () => {
  const { client, result, log, forwarded } = startRelay();
  log.needsDrain = true;
  client.write(query('first'));
  client.end(query('second'));
  await nextTurn();
  assert.equal(forwarded().length, 0);
  log.drain.resolve(undefined);
  assert.equal(await result, undefined);
  assert.deepEqual(forwarded(), Buffer.concat([query('first'), query('second')]));
});

for (const [bytes, message] of [
  ['Q\x7F\0\0\0', /length is 2130706432/],
  ['Q\0\0\0\x03', /length is 3/],
  ['E\0\x01\0\0', /not 4 to 10000/],
  ['?\0\0\0\x04', /type is unknown/],
  ['Q\0\0\0\x05x', /not terminated/],
] as const)
  test(`refuses a malformed message: ${message.source}`, async () => {
    const { client, result, forwarded } = startRelay();
    client.write(bytes);
    assert.match((await result)?.message ?? '', message);
    assert.equal(forwarded().length, 0);
  });

test('refuses a statement name that the server could convert into the name of another statement', () => {
  const lines = observe(encodeMessage('P', 'é', 'SELECT 1', Buffer.alloc(2)), Buffer.alloc(0), () => 64);
  assert.match(lines.join(), /must have ASCII names/);
});
