import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findRemedyCommandProblems } from './remedy-commands.ts';

const SERVER = 'apps/registry/src/a.ts';

test('a message for a browser must not name a command for which the web UI has a control', () => {
  for (const [file, code, count] of [
    [SERVER, "fail('not found; see: xylem users ls');", 1],
    [SERVER, 'fail(`${name} is disabled; run: xylem users enable ${name}`);', 1],
    [SERVER, "fail(suggest('see-users', '', '', 'look at xylem users ls'));", 0],
    [SERVER, "fail('run: xylem ca rotate');", 0],
    [SERVER, "fail('run: xylem users reset-mfa');", 0],
    [SERVER, "fail('run: xylem tokens add --uses 9');", 0],
    [SERVER, '// As in xylem users ls.', 0],
    ['apps/registry/src/backup/a.ts', "fail('see: xylem users ls');", 0],
    ['apps/cli/src/a.ts', "fail('see: xylem users ls');", 0],
  ] as const)
    assert.equal(findRemedyCommandProblems(file, code).length, count, `${file}: ${code}`);
});
