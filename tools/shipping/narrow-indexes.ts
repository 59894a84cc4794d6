/**
 * Lets a process load only the modules that it uses of a library. esbuild puts everything that an index re-exports into
 * the chunks of all its importers, even with `sideEffects: false`, so each importer gets an index with only its names.
 */
import type { Plugin } from 'esbuild';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

/** The libraries of the data path are left whole, because calls between chunks go through getters. */
const INDEXES = /^@xylem\/(?:api|audit|discovery|pki|platform|policy|service|net\/s3)$/;
const RE_EXPORT = /^export \{([^}]*)\} from '\.[^']*';$/gm;

export const narrowIndexes: Plugin = {
  name: 'narrow-indexes',
  setup(bundle) {
    bundle.onResolve({ filter: INDEXES }, ({ path, importer, kind }) => {
      const source = readFileSync(importer, 'utf8');
      if (kind !== 'import-statement' || new RegExp(`\\*(?: as \\w+)? from '${path}'`).test(source)) return undefined;
      const lists = [...source.matchAll(new RegExp(`^(?:import|export) \\{([^}]*)\\} from '${path}'`, 'gm'))];
      const names = lists.flatMap(([, list = '']) => listNames(list));
      return { path: createRequire(importer).resolve(path), suffix: `?${names.join()}` };
    });
    bundle.onLoad({ filter: /\/libs\/core\/\w+\/src\/\w+\.ts$/ }, ({ path, suffix }) => {
      if (suffix === '') return undefined;
      const [source, wanted] = [readFileSync(path, 'utf8'), new Set(listNames(suffix))];
      if (/^(?:import '|(?:export )?(?:const|let|class|function|async) )/m.test(source))
        throw new Error(`${path} may only re-export, because the bundle holds several copies of it`);
      const narrow = (statement: string, list: string): string =>
        listNames(list).some((name) => wanted.has(name)) ? statement : '';
      return { contents: source.replaceAll(RE_EXPORT, narrow), loader: 'ts' };
    });
  },
};

function listNames(list: string): readonly string[] {
  return list.match(/[\w$]+/g) ?? [];
}
