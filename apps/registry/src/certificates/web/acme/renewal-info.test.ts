import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connectTimeoutError, toConnectError } from '@xylem/net';
import type { AcmeCertificate } from './records.ts';
import { fetchRenewalInfo } from './renewal-info.ts';

const ADDRESS = '127.0.0.1:1';

for (const [name, cause, minutes] of [
  ['a connection timeout', connectTimeoutError(ADDRESS, 'tcp'), 1],
  ['a request timeout', new DOMException('timed out', 'TimeoutError'), 1],
  ['a refused connection', toConnectError('tcp', ADDRESS, new Error('ECONNREFUSED')), 360],
] as const) {
  test(`after ${name}, the CA is asked again in ${minutes} min`, async (t) => {
    t.mock.timers.enable({ apis: ['Date'] });
    t.mock.method(globalThis, 'fetch', () => Promise.reject(new TypeError('fetch failed', { cause })));
    const options = { directory: `https://${ADDRESS}/`, signal: t.signal, onProblem: () => undefined };
    const { checkAtMs } = await fetchRenewalInfo({} as AcmeCertificate, options);
    assert.equal(checkAtMs, minutes * 60_000);
  });
}
