import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { writeHostsBlock } from './hosts-file.ts';
import { listHosts } from './listings.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-hosts-'));
const file = join(directory, 'hosts');
after(() => rmSync(directory, { recursive: true }));

test('removing the entries restores every byte', () => {
  for (const before of ['', '::1 a', '::1 a\r\n', '# caf\xe9\r\n::1 a\n\n', '10.0.0.1 xylem.internal\n']) {
    writeFileSync(file, before, 'latin1');
    for (const node of ['db', 'web']) writeHostsBlock(new Map([[`${node}.berlin.xylem.internal`, '127.88.0.1']]), file);
    assert.deepEqual(readFileSync(file, 'latin1').match(/^127\.88.*/gm), ['127.88.0.1 web.berlin.xylem.internal']);
    writeHostsBlock(new Map(), file);
    assert.equal(readFileSync(file, 'latin1'), before);
  }
});

test("keeps the user's lines inside a block that has lost its end", () => {
  writeFileSync(file, '# BEGIN xylem names\n10.0.0.1 printer\n127.88.0.1 db.berlin.xylem-a.internal\n::1 a\n');
  writeHostsBlock(new Map(), file);
  assert.equal(readFileSync(file, 'utf8'), '10.0.0.1 printer\n::1 a\n');
});

test('lists small subnets, and nothing that would add another name or line to the file', () => {
  const nodes = ['db.berlin', 'bank.example x.y', 'a.b\n1.2.3.4 c.d', 'enrol'].map((name) => ({ name, ports: [] }));
  const networks = ['10.0.0.4/31', '10.1.0.0/16', '::/0', '*.corp'].map((pattern) => ({
    leaf: 'berlin',
    pattern,
    ports: [],
  }));
  assert.deepEqual(
    listHosts([{ suffix: 'xylem.internal', nodes, networks }]).slice(1),
    ['db', '10-0-0-4', '10-0-0-5'].map((host) => `${host}.berlin.xylem.internal`),
  );
});
