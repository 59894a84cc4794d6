import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Regions } from './regions.ts';

function createDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-regions-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

test('one region causes no hedging, no file and no closed lane', (t) => {
  const directory = createDirectory(t);
  const regions = new Regions(directory);
  regions.update(0);
  assert.deepEqual([regions.planHedge(), regions.isShortPath(5_000), readdirSync(directory)], [undefined, true, []]);
});

for (const [name, reportedMs, expected, expectedNext] of [
  ['jitter changes nothing', 200, { delayMs: 30, attempts: 8 }, { delayMs: 20, attempts: 4 }],
  ['a nearer region is measured anew', 80, { delayMs: 10, attempts: 4 }, { delayMs: 10, attempts: 4 }],
  ['the loss of the other region ends the hedging', 0, undefined, undefined],
] as const)
  test(`${name}, also for the next command`, (t) => {
    const directory = createDirectory(t);
    const regions = new Regions(directory);
    regions.update(160);
    for (const ms of [8, 9]) regions.recordHandshake(ms);
    regions.update(reportedMs);
    assert.deepEqual([regions.planHedge(), new Regions(directory).planHedge()], [expected, expectedNext]);
  });

test('a damaged file counts as one region', (t) => {
  const directory = createDirectory(t);
  for (const text of ['', 'x', '-5']) {
    writeFileSync(join(directory, 'next-region-ms'), text);
    assert.equal(new Regions(directory).isShortPath(5_000), true);
  }
});

test('a sealed lane is compared with those of its own site, and unhedged handshakes are no measure', (t) => {
  const regions = new Regions(createDirectory(t));
  for (const ms of [310, 310]) regions.recordHandshake(ms, 'paris');
  regions.update(150);
  for (const ms of [310, 10]) regions.recordHandshake(ms, 'berlin');
  for (const ms of [310, 320]) regions.recordHandshake(ms, 'tokyo');
  assert.deepEqual(
    ['berlin', 'tokyo', 'paris'].map((site) => regions.isShortPath(310, site)),
    [false, true, false],
  );
});
