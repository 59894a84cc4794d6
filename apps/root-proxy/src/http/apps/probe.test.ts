import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import { test } from 'node:test';
import { probeApp } from './probe.ts';

const CASES = {
  'an answer of the app': [(exchange) => exchange.respond({ status: 302 }).catch(() => undefined), 302, ''],
  'a failure': [
    (exchange) => exchange.fail({ status: 502, text: '', headers: [['Xylem-Outcome', 'reset']] }),
    502,
    'reset',
  ],
  'an internal error': [(exchange) => exchange.fail({ status: 500, text: '', headers: [] }), 500, 'unavailable'],
  silence: [() => undefined, 504, 'response-timeout'],
};

for (const [name, [serve, ...expected]] of Object.entries(CASES))
  test(`a probe reports ${name}, and then cancels its request`, async () => {
    let sent;
    const apps = { serve: (exchange) => serve((sent = exchange)) };
    const { status, outcome } = await probeApp(apps, 'a.example', { token: 't', source: '127.0.0.1:1' }, 1);
    assert.deepEqual([status, outcome, sent.signal.aborted], [...expected, true]);
    assert.deepEqual(sent.headers, { host: 'a.example', 'xylem-authorization': 'Bearer t' });
  });

test('a probe reads the body of a refusal only, and keeps the status if that body is too long or never ends', async () => {
  for (const [status, chunks, text] of [
    [400, Readable.from([Buffer.from('400: Bad Request')]), '400: Bad Request'],
    [200, Readable.from([Buffer.from('a page')]), ''],
    [403, Readable.from([Buffer.alloc(5_000)]), ''],
    [403, new PassThrough(), ''],
  ]) {
    const apps = { serve: (exchange) => exchange.respond({ status }, { chunks }).catch(() => undefined) };
    const result = await probeApp(apps, 'a.example', { token: 't', source: '127.0.0.1:1' }, 200);
    assert.deepEqual(result, { status, outcome: '', text });
  }
});
