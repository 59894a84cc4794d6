// @test-starts: esbuild
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { buildWebAssets } from './build.ts';
import { chooseDocument } from './documents.ts';

/** Maximum compressed size that a slow phone can load and render within a second. */
const MAX_BYTES = 60_000;
/** Limits the number of requests, because browsers fetch only a few files concurrently. */
const MAX_FILES = 8;

const files = await buildWebAssets();

test('the first screen loads at most 60 KB in eight files', () => {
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

test('a document preloads the code of its screen with all imports, so that no file waits for another', () => {
  const read = (path: string): string => gunzipSync(files.get(path)?.gzipped ?? assert.fail(path)).toString();
  for (const [path, expected] of Object.entries({
    '/': ['page'],
    '/open/wiki.example': ['page'],
    '/signed-in': ['page'],
    '/administration/users': ['page', 'lazy-screens'],
    '/recordings': ['page', 'lazy-screens'],
    '/recordings/1': ['page', 'lazy-screens', 'playback'],
    '/terminals/p1/1': ['page', 'lazy-screens', 'tab', 'terminal-view'],
    '/watch/p1/1': ['page', 'lazy-screens', 'fixed-screen'],
  })) {
    const preloaded: readonly string[] =
      read(chooseDocument(path, true)).match(/(?<="modulepreload" href="\/assets\/)[^"]+/g) ?? [];
    const modules = preloaded.map((file) => file.replace(/-\w+\.js$/, '')).filter((name) => name !== 'chunk');
    const imported = preloaded.flatMap(
      (file) => read(`/assets/${file}`).match(/(?<=(?:from|import)"\.\/)[^"]+/g) ?? [],
    );
    assert.deepEqual(modules, expected, path);
    for (const file of imported) assert.ok(preloaded.includes(file), `${path} does not preload ${file}`);
    assert.equal(chooseDocument(path, false), '/index.html');
  }
});

test('no page calls a method that the build removes from generated messages', () => {
  for (const [path, { gzipped }] of files) assert.ok(!gunzipSync(gzipped).includes('fromPartial'), path);
});

// The `lib` option rejects everything else that is newer than ES2024, but @types/node declares these.
test('no page uses a class that the oldest supported Safari lacks', () => {
  for (const [path, { gzipped }] of files)
    assert.doesNotMatch(gunzipSync(gzipped).toString(), /DisposableStack|Float16Array/, path);
});
