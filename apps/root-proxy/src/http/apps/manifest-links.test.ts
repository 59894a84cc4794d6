import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { test } from 'node:test';
import { gunzipSync, gzipSync } from 'node:zlib';
import { addManifestCredentials } from './manifest-links.ts';

const GZIP = ['Content-Encoding', 'gzip'];
const request = {
  authMethod: 'key',
  scheme: 'https',
  authority: 'app.test',
  exchange: { headers: { 'sec-fetch-dest': 'document' } },
};
const edit = (chunks, ...headers) =>
  addManifestCredentials(
    request,
    { status: 200, headers: [['Content-Type', 'text/html'], ...headers] },
    { chunks: Readable.from(chunks) },
  )?.[1].chunks;

test("only the link to the app's own manifest changes, wherever the page is split", async () => {
  const rest =
    'rel=manifest href=/m><link rel="manifest" href="//cdn.test/m"><base href=//cdn.test><link rel=manifest href=m></head>ü<link rel=manifest href=/m><';
  const start = '<!-- <body> --><script>"<link rel=manifest href=/m>"</script><link rel=icon href=/ü>';
  const page = Buffer.from(`${start}<LINK ${rest}`);
  for (let at = 1; at < page.length; at += 1)
    assert.equal(
      await text(edit([page.subarray(0, at), page.subarray(at)])),
      `${start}<LINK crossorigin=use-credentials ${rest}`,
    );
});

test('downloads and unknown encodings pass unchanged', async () => {
  for (const header of [
    ['Content-Disposition', 'attachment'],
    ['Content-Encoding', 'br'],
    ['Cache-Control', 'no-transform'],
  ])
    assert.equal(edit([], header), undefined);
  for (const body of ['', 'short', 'this page is not gzip'])
    assert.equal(await text(edit([Buffer.from(body)], GZIP)), body);
});

test('gzip may have any header and any trailer, but a response that breaks off still fails', async () => {
  const packed = gzipSync('<link rel=manifest>');
  const withFields = Buffer.from('1f8b081e000000000003' + '010000' + '6100' + '6200' + 'ffff', 'hex');
  for (const parts of [
    [packed],
    [packed.subarray(0, -8)],
    [packed, Buffer.from('more')],
    [withFields, packed.subarray(10)],
  ])
    for (const chunks of [[Buffer.concat(parts)], [...Buffer.concat(parts)].map((byte) => Buffer.of(byte))])
      assert.equal(
        String(gunzipSync(await buffer(edit(chunks, GZIP)))),
        '<link crossorigin=use-credentials rel=manifest>',
      );
  function* breakOff() {
    yield packed.subarray(0, 20);
    throw new Error('reset');
  }
  await assert.rejects(buffer(edit(breakOff(), GZIP)), /reset/);
});
