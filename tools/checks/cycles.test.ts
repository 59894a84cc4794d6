import assert from 'node:assert/strict';
import { test } from 'node:test';

import { makeFixture } from '../testing/fixture.ts';
import { boundaries } from './boundaries.ts';

const DIAMOND = {
  'libs/core/link/src/a.ts': "import './b.ts';\nimport './c.ts';\n",
  'libs/core/link/src/b.ts': "export const load = () => import('./d.ts');\n",
  'libs/core/link/src/c.ts': "import './d.ts';\n",
  'libs/core/link/src/d.ts': 'export {};\n',
};

test('accepts a file that is reached in two ways', async (t) => {
  assert.deepEqual(await boundaries.run(makeFixture(t, DIAMOND)), { kind: 'passed' });
});

test('reports a cycle that passes through a dynamic import', async (t) => {
  const root = makeFixture(t, { ...DIAMOND, 'libs/core/link/src/d.ts': "import type { B } from './b.ts';\n" });
  assert.deepEqual(await boundaries.run(root), {
    kind: 'failed',
    output:
      'libs/core/link/src/d.ts:1: import cycle: libs/core/link/src/b.ts -> libs/core/link/src/d.ts -> libs/core/link/src/b.ts',
  });
});
