import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { enrolmentOperation } from '@xylem/operations/operation';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { withoutAddress } from '@xylem/testkit/skips';
import * as z from 'zod';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import type { RawResponse } from '../../testing/raw-enrolment.ts';
import { Dispatcher } from '../dispatcher.ts';
import type { DispatcherHooks } from '../dispatcher.ts';
import { RegistryHttpServer } from './http-server.ts';
import { EnrolmentListener } from './listener.ts';

const skip = await withoutAddress('127.0.0.2');

interface Bench {
  readonly enrolPort: number;
  /** Bodies that reached the route, in order. */
  readonly served: unknown[];
  readonly errors: unknown[];
}

async function listen(t: TestContext, change: Partial<DispatcherHooks> = {}): Promise<Bench> {
  const authority = new CertificateIssuer({ domain: 'xylem.internal', root: await createRootCa('xylem.internal') });
  const { ca, cert, key } = await authority.issue({ kind: 'registry', registry: 'r1' }, 3_600_000);
  const served: unknown[] = [];
  const errors: unknown[] = [];
  const onError = (_where: string, cause: unknown): void => void errors.push(cause);
  const handle = (body: unknown) => ({ done: served.push(body) > 0 });
  const join = enrolmentOperation(
    { path: '/v1/join', body: z.unknown() },
    { caller: 'anyone', viaRootProxy: 'never', handle },
  );
  const dispatcher = new Dispatcher([join], { settings: {}, rollbacks: {} } as never, {
    onError,
    onAnswer: () => undefined,
    ...change,
  });
  const tls = { ca, cert: `${cert}${ca}`, key: key.reveal() };
  const challengeFor = () => Promise.resolve(undefined);
  const listener = new EnrolmentListener({
    tls,
    domain: 'xylem.internal',
    http: new RegistryHttpServer(dispatcher, onError),
    admin: { accept: () => Promise.resolve(false) },
    isRootProxy: (address) => address === '127.0.0.2',
    challengeFor,
    onError,
  });
  const enrolPort = await listener.listen('127.0.0.1:0');
  t.after(() => listener.close());
  return { enrolPort, served, errors };
}

function answersIn({ head, body }: RawResponse): number {
  return `${head}\r\n\r\n${body}`.split('HTTP/1.1 200').length - 1;
}

describe('the enrolment listener', () => {
  it('keeps serving when a callback throws, and reports the error once per request', async (t) => {
    const broken = new Error('the log is full');
    const bench = await listen(t, {
      onAnswer: () => {
        throw broken;
      },
    });
    for (const path of ['/v1/join', '/v1/join', '/v1/nowhere']) await sendRaw(bench, post(path, '{}'));
    assert.deepEqual([bench.served.length, bench.errors], [2, [broken, broken, broken]]);
  });

  it('trusts the PROXY header only from root proxies', { skip }, async (t) => {
    const addresses: string[] = [];
    const bench = await listen(t, { onAnswer: (_path, _code, address) => void addresses.push(address) });
    const line = 'PROXY TCP4 192.0.2.7 192.0.2.7 4711 4711\r\n';
    for (const from of ['127.0.0.2', '127.0.0.1']) {
      assert.equal((await sendRaw(bench, post('/v1/join', '{}'), { from, line })).status, 200);
    }
    assert.deepEqual(addresses, ['192.0.2.7', '127.0.0.1']);
  });

  it('serves only one request per connection, even if more are pipelined', async (t) => {
    const bench = await listen(t);
    const one = post('/v1/join', '{"n":1}');
    const answer = await sendRaw(bench, Buffer.concat([one, post('/v1/join', '{"n":2}'), post('/v1/join', '{"n":3}')]));
    assert.deepEqual(bench.served, [{ n: 1 }]);
    assert.ok(answersIn(answer) <= 1, answer.head);
  });

  it('ignores bytes after the body, and rejects conflicting lengths', async (t) => {
    const bench = await listen(t);
    const longer = post('/v1/join', '{"n":1}SMUGGLED', { 'content-length': '7' });
    await sendRaw(bench, longer);
    assert.ok(bench.served.every((body) => JSON.stringify(body) === '{"n":1}'));
    bench.served.length = 0;
    const head = 'POST /v1/join HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n';
    for (const lengths of [
      'content-length: 2\r\ncontent-length: 3\r\n',
      'content-length: 2\r\ntransfer-encoding: chunked\r\n',
      'transfer-encoding: chunked\r\ncontent-length: 2\r\n',
      'transfer-encoding: chunked, identity\r\n',
      'Content-Length : 2\r\n',
      'content-length: +2\r\n',
      'content-length: 0x2\r\n',
      'content-length: 2,2\r\n',
    ]) {
      const { status } = await sendRaw(bench, `${head}${lengths}\r\n{}`);
      assert.ok([0, 400].includes(status), `${lengths}: ${status}`);
    }
    assert.deepEqual(bench.served, []);
  });

  it('times out on an incomplete body without handling it', async (t) => {
    const bench = await listen(t);
    const { status } = await sendRaw(bench, post('/v1/join', '{"n"', { 'content-length': '400' }));
    assert.ok([0, 400, 408].includes(status), String(status));
    assert.deepEqual(bench.served, []);
  });
});
