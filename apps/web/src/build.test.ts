// @test-starts: esbuild
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { buildWebAssets } from './build.ts';

/** Maximum compressed size that a slow phone can load and render within a second. */
const MAX_BYTES = 60_000;
/** Limits the number of requests, because browsers fetch only a few files concurrently. */
const MAX_FILES = 8;

test('the first screen loads at most 60 KB in eight files', async () => {
  const files = await buildWebAssets();
  const needed = new Set(['/index.html']);
  // Collect the document's assets and their static imports. Everything else is loaded on demand.
  for (const path of needed) {
    const text = gunzipSync(files.get(path)?.gzipped ?? assert.fail(path)).toString();
    const reference = path === '/index.html' ? /"(?<path>\/assets\/[^"]+)"/g : /(?:from|import)"\.\/(?<path>[^"]+)"/g;
    for (const { groups } of text.matchAll(reference))
      needed.add(`/assets/${groups?.['path']?.replace('/assets/', '')}`);
  }
  const bytes = [...needed].reduce((total, path) => total + (files.get(path)?.gzipped.length ?? 0), 0);
  assert.ok(
    needed.size >= 3 && needed.size <= MAX_FILES && bytes <= MAX_BYTES,
    `${[...needed].join(', ')} take ${bytes} bytes`,
  );
});

test('no page calls a method that the build removes from generated messages', async () => {
  for (const [path, { gzipped }] of await buildWebAssets())
    assert.ok(!gunzipSync(gzipped).includes('fromPartial'), path);
});

// The `lib` option rejects everything else that is newer than ES2024, but @types/node declares these.
test('no page uses a class that the oldest supported Safari lacks', async () => {
  for (const [path, { gzipped }] of await buildWebAssets())
    assert.doesNotMatch(gunzipSync(gzipped).toString(), /DisposableStack|Float16Array/, path);
});
