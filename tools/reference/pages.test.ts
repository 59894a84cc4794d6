import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { REPOSITORY } from '../testing/fixture.ts';
import { referencePages } from './pages.ts';

for (const [path, text] of referencePages(REPOSITORY)) {
  test(`${path} matches the code`, () => {
    assert.equal(readFileSync(join(REPOSITORY, path), 'utf8'), text, 'run `npm run generate`');
  });
}
