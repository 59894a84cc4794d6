import assert from 'node:assert/strict';
import { test } from 'node:test';

import { manifest, makeFixture } from '../testing/fixture.ts';
import { boundaries } from './boundaries.ts';

/** A violation of the import order and the output line that must report it. */
interface ViolationCase {
  readonly what: string;
  readonly changes: Readonly<Record<string, string>>;
  readonly reported: RegExp;
}

function poolWith(fields: object): Record<string, string> {
  return { 'libs/core/pool/package.json': JSON.stringify({ ...JSON.parse(manifest('pool')), ...fields }) };
}

const VIOLATIONS: readonly ViolationCase[] = [
  {
    what: 'a library that exports all its files',
    changes: poolWith({ exports: { './*': './src/*.ts' } }),
    reported: /^libs\/core\/pool\/package\.json: "exports" has the pattern @fixture\/pool\/\*; list each module$/,
  },
  {
    what: 'a module that is listed for features but not exported',
    changes: poolWith({ featureExports: ['./size'] }),
    reported: /^libs\/core\/pool\/package\.json: "featureExports" lists @fixture\/pool\/size, which is not in/,
  },
  {
    what: 'a feature that imports a module which only the core, the services and tests may use',
    changes: {
      ...poolWith({ exports: { '.': './src/index.ts', './size': './src/size.ts' }, featureExports: ['.'] }),
      'libs/core/link/src/size.ts': "import '@fixture/pool/size';\n",
      'libs/core/other/package.json': manifest('other', ['@fixture/pool'], 'feature'),
      'libs/core/other/src/index.ts': "import '@fixture/pool';\nimport '@fixture/pool/size';\n",
      'libs/core/other/src/index.test.ts': "import '@fixture/pool/size';\n",
    },
    reported: /^libs\/core\/other\/src\/index\.ts:2: features may not use @fixture\/pool\/size; [^\n]*$/,
  },
  {
    what: 'a library that depends on a later one',
    changes: { 'libs/core/pool/package.json': manifest('pool', ['@fixture/link']) },
    reported: /^libs\/core\/pool\/package\.json: @fixture\/link comes later in docs\/internals\/architecture\.md$/m,
  },
  {
    what: 'an import of a library that is not declared',
    changes: { 'libs/core/other/src/index.ts': "export { size } from '@fixture/pool';\n" },
    reported:
      /^libs\/core\/other\/src\/index\.ts:1: @fixture\/pool is not declared in libs\/core\/other\/package\.json$/m,
  },
  {
    what: 'an import of an npm package that only tests may use',
    changes: { 'libs/core/other/src/index.ts': "import * as fc from 'fast-check';\nexport const other = fc;\n" },
    reported: /^libs\/core\/other\/src\/index\.ts:1: fast-check is not declared in libs\/core\/other\/package\.json$/m,
  },
  {
    what: 'a relative import that leaves its package',
    changes: { 'libs/core/link/src/index.ts': "export { size } from '../../pool/src/size.ts';\n" },
    reported: /^libs\/core\/link\/src\/index\.ts:1: \.\.\/\.\.\/pool\/src\/size\.ts leaves the package/m,
  },
  {
    what: 'an import from inside another package',
    changes: { 'libs/core/link/src/index.ts': "export { size } from '@fixture/pool/src/size.ts';\n" },
    reported: /^libs\/core\/link\/src\/index\.ts:1: @fixture\/pool\/src\/size\.ts reaches inside @fixture\/pool/m,
  },
  {
    what: 'a core library that imports a feature',
    changes: { 'libs/core/pool/package.json': manifest('pool', [], 'feature') },
    reported:
      /^libs\/core\/link\/src\/index\.ts:3: layer:core must not import @fixture\/pool, which is layer:feature$/m,
  },
  {
    what: 'a feature that imports another feature',
    changes: {
      'libs/core/pool/package.json': manifest('pool', [], 'feature'),
      'libs/core/link/package.json': manifest('link', ['@fixture/pool', 'ws'], 'feature'),
    },
    reported: /^libs\/core\/link\/src\/index\.ts:3: layer:feature must not import @fixture\/pool/m,
  },
  {
    what: 'a service that imports a feature outside its list of features',
    changes: {
      'libs/core/link/package.json': manifest('link', ['@fixture/pool', 'ws'], 'feature'),
      'apps/agent/src/features.ts': "export { link } from '@fixture/link';\n",
    },
    reported: /^apps\/agent\/src\/main\.ts:1: [^\n]* only apps\/agent\/src\/features\.ts lists the features$/,
  },
  {
    what: 'a project without a layer',
    changes: { 'libs/core/other/package.json': manifest('other', [], 'misc') },
    reported: /^libs\/core\/other\/package\.json: "nx\.tags" must hold one of layer:core, /m,
  },
  {
    what: 'a library that the docs do not list',
    changes: { 'libs/core/new/package.json': manifest('new') },
    reported: /^docs\/internals\/architecture\.md: the table "Projects" must list libs\/core\/new$/m,
  },
];

test('a workspace whose imports follow the order passes', async (t) => {
  assert.deepEqual(await boundaries.run(makeFixture(t)), { kind: 'passed' });
});

for (const { what, changes, reported } of VIOLATIONS) {
  test(`reports ${what}`, async (t) => {
    const outcome = await boundaries.run(makeFixture(t, changes));
    assert.equal(outcome.kind, 'failed');
    assert.match(outcome.output, reported);
  });
}
