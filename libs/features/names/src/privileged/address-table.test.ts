import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { ADDRESS_RETENTION_MS, AddressTable, MAX_ADDRESSES_PER_OWNER } from './address-table.ts';

test('addresses are distinct, survive a torn write, and are released only at the limit and after long disuse', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-addresses-'));
  t.after(() => rmSync(directory, { recursive: true }));
  let now = 0;
  const open = (): AddressTable => new AddressTable(join(directory, 'table'), () => now);
  const hosts = Array.from({ length: MAX_ADDRESSES_PER_OWNER }, (_, index) => `n${index}.berlin.xylem.internal`);
  const first = open();
  const addresses = hosts.map((host) => first.assign(host, 'ann'));
  assert.equal(new Set(addresses).size, hosts.length);
  appendFileSync(join(directory, 'table'), `\n${addresses[0]}\ttorn`);
  const table = open();
  assert.deepEqual(
    addresses.map((address) => table.hostAt(address)),
    hosts,
  );
  now = ADDRESS_RETENTION_MS;
  assert.equal(table.assign('more', 'ann'), undefined);
  assert.match(table.assign('other', 'bob'), /^127\.88\./);
  now *= 2;
  table.hostAt(addresses[0]);
  const added = table.assign('more', 'ann');
  for (const each of [table, open()])
    assert.deepEqual(
      [added, ...addresses.slice(0, 3)].map((at) => each.hostAt(at)),
      ['more', hosts[0], undefined, hosts[2]],
    );
});
