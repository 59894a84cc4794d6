import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { addManifestCredentials } from './manifest-links.ts';

const request = {
  admission: 'key',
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
  const rest = 'rel=manifest href=/m><link rel="manifest" href="//cdn.test/m"></head>ü<link rel=manifest href=/m><';
  const page = Buffer.from(`<link rel=icon href=/ü><LINK ${rest}`);
  for (let at = 1; at < page.length; at += 1)
    assert.equal(
      await text(edit([page.subarray(0, at), page.subarray(at)])),
      `<link rel=icon href=/ü><LINK crossorigin=use-credentials ${rest}`,
    );
});

test('downloads and unknown encodings pass unchanged, and damaged gzip fails the response', async () => {
  for (const header of [
    ['Content-Disposition', 'attachment'],
    ['Content-Encoding', 'br'],
    ['Cache-Control', 'no-transform'],
  ])
    assert.equal(edit([], header), undefined);
  await assert.rejects(text(edit([Buffer.from('not gzip')], ['Content-Encoding', 'gzip'])), /header check/);
});
