import assert from 'node:assert/strict';
import { test } from 'node:test';
import { aimAtDrill } from './drill-remedies.ts';

test('the commands that a drill suggests go to the drill', () => {
  for (const expected of [
    'continue with xylem ca rotate --admin-dir d, or undo it with xylem ca rollback --admin-dir d',
    'see: xylem machines ls --admin-dir d --pending',
    'xylem users scim add --admin-dir d okta',
    'xylem apps http2 --admin-dir d on',
    'xylem audit --admin-dir d --search bob',
    'xylem publish rm --profile drill 8080',
    'xylem access revoke --profile drill 7',
    'run: xylem doctor --admin-dir d',
    'run xylem doctor on the machine that offers the database',
    'use the same release of xylem as the registry',
  ])
    assert.equal(aimAtDrill(expected.replaceAll(/ --(?:admin-dir d|profile drill)/g, ''), 'd'), expected);
});
