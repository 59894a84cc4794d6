import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { access } from '@xylem/wire/access';
import { cacheNames } from './name-cache.ts';
import { confirmDatabase, findDatabaseProtocol } from './known-databases.ts';

test('a database stays known, whatever a root proxy lists later, until its agent disowns it', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-databases-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const target = { node: 'orders', leaf: 'berlin', port: 5432 };
  for (const listed of [
    { ports: [5432], databaseProtocol: 'postgres' },
    { ports: [1], databaseProtocol: 'mysql' },
    {},
  ]) {
    const leaves = [{ leaf: 'berlin', nodes: [{ name: 'orders', ...listed }] }];
    cacheNames(
      { identityDir: directory, domain: '', root: [], isRootGiven: false },
      access.ListNodesResponse.fromPartial({ leaves }),
    );
    for (const port of [5432, 0]) assert.equal(findDatabaseProtocol(directory, { ...target, port }), 'postgres');
  }
  assert.equal(readFileSync(join(directory, 'databases'), 'utf8'), 'orders.berlin 5432 postgres\n');
  confirmDatabase(directory, target, undefined);
  assert.equal(findDatabaseProtocol(directory, target), undefined);
});
