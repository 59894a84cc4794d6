import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trimMalloc } from './malloc-trim.ts';

const skip = process.report.getReport().header.glibcVersionRuntime === undefined && 'needs glibc';

test('returns free memory that lies between live allocations', { skip }, () => {
  const buffers = Array.from({ length: 2_000 }, () => Buffer.allocUnsafeSlow(32_768).fill(1));
  for (const [index, { buffer }] of buffers.entries()) if (index % 20 !== 19) buffer.transfer(0);
  const before = process.memoryUsage.rss();
  assert.equal(trimMalloc(), true);
  assert.ok(before - process.memoryUsage.rss() > 40_000_000);
  assert.equal(buffers.at(-1)[0], 1);
});
