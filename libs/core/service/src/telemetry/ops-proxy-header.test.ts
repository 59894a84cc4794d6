import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { formatProxyHeader } from '@xylem/net';
import { withoutAddress } from '@xylem/testkit/skips';
import { serveOps } from './ops.ts';

const skip = await withoutAddress('::1');

const ADDRESSES = { source: '[2001:db8::7]:4000', destination: '[2001:db8::1]:9101' };
const REQUEST = 'GET /readyz HTTP/1.1\r\nhost: p1\r\nconnection: close\r\n\r\n';

test('/readyz answers with or without a PROXY header, however the bytes are split', { skip }, async (t) => {
  const ops = await serveOps({ listen: '[::1]:0', ready: () => [], metrics: () => '' });
  t.after(() => ops.close());
  const headers = (['v1', 'v2'] as const).flatMap((v) => [formatProxyHeader(v), formatProxyHeader(v, ADDRESSES)]);
  for (const header of [Buffer.alloc(0), ...headers]) {
    const bytes = Buffer.concat([header, Buffer.from(REQUEST)]);
    for (const split of [bytes.length, header.length, 3, header.length + 5]) {
      const socket = connect({ host: '::1', port: ops.port, noDelay: true });
      await new Promise((resolve) => socket.write(bytes.subarray(0, split), resolve));
      await setImmediate();
      await setImmediate();
      if (split < bytes.length) socket.write(bytes.subarray(split));
      assert.match(await text(socket), /^HTTP\/1.1 200 OK[^]*\r\n\r\nok\n$/);
    }
  }
  const invalid = connect(ops.port, '::1');
  invalid.write(`PROXY TCP4 nonsense\r\n${REQUEST}`);
  assert.match(await text(invalid), /^HTTP\/1.1 400 /);
});
