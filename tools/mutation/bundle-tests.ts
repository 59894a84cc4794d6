/** Runs in Stryker's sandbox. Bundles an area's tests, because loading their modules takes longer than running them. */
import { cpSync, globSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';

import { AREAS } from './areas.ts';

const [area = '', root = ''] = process.argv.slice(2);
// These links are relative, so their copies lead to the mutated sources.
cpSync(join(root, 'node_modules/@xylem'), 'node_modules/@xylem', { recursive: true, verbatimSymlinks: true });
const files = AREAS[area]?.tests.flatMap((glob) => globSync(`${glob}.test.ts`).sort()) ?? [];
await build({
  stdin: { contents: files.map((file) => `import ${JSON.stringify(`./${file}`)};`).join(''), resolveDir: '.' },
  outfile: 'tests.mjs',
  bundle: true,
  format: 'esm',
  platform: 'node',
  external: ['etcd3', '*.node'],
  banner: { js: "const require = process.getBuiltinModule('module').createRequire(import.meta.url);" },
  plugins: [
    {
      name: 'omit-unused-modules',
      setup: (bundler) =>
        bundler.onResolve({ filter: /^\..*\.ts$/ }, ({ path, resolveDir }) => ({
          path: join(resolveDir, path),
          sideEffects: path.endsWith('.test.ts'),
        })),
    },
  ],
});
