import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseNodeName } from './addresses.ts';

test('a name may contain underscores, and has only one spelling', () => {
  const suffix = 'xylem.internal';
  assert.deepEqual(parseNodeName(`shop_db_1.corp.berlin.${suffix}`), {
    node: 'shop_db_1.corp',
    leaf: 'berlin',
    suffix,
  });
  for (const name of ['web.berlin.', 'WEB.berlin', 'web.berlin:22'])
    assert.equal(parseNodeName(`${name}.${suffix}`), undefined);
});
