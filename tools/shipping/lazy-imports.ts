/**
 * Converts esbuild's chunks to CommonJS in which an import is evaluated when it is first used, as with `import defer` or
 * Metro's inline requires. A process then loads only the modules that it runs, whatever their indexes re-export.
 *
 * Loading a module must therefore have no effect that other modules depend on. The exception is a bare import of a
 * CommonJS package, such as `import 'reflect-metadata'`, which runs with the importing module.
 */
import { transform } from 'esbuild';

/** Service entry points start with a hashbang because they can also be run directly. */
const HASHBANG = /^#!.*/;
/** esbuild adds these only to keep the order of evaluation. */
const ORDERING_IMPORT = /^import "\.\/.*";\n/gm;
const SOURCE = /^\/\/ (?:apps|libs|node_modules)\/\S+$/gm;
const EXPORT_LIST = /^export \{([^}]*)\};$/m;
const IMPORT = /^var (import_[\w$]+) = (.*);$/gm;
const IMPORT_USE = /(?<![\w$])(?<!^var )import_[\w$]+/gm;

/** Matches a chunk that esbuild generates for `import()` of a CommonJS package. It has only a default export. */
const WRAPS_COMMONJS = /^export default require_\w+\(\);$/m;
/** Adds the named exports that Node.js provides for a CommonJS package, so that the bundle behaves like the sources. */
const NAMED_EXPORTS = `
module.exports = Object.defineProperties({}, {
  ...Object.getOwnPropertyDescriptors(module.exports.default),
  default: { value: module.exports.default, enumerable: true },
  __esModule: { value: true },
});
`;

/** The first line of the result names the chunk's source file, or the last of several. */
export async function toLazyCommonJs(chunk: string): Promise<string> {
  const text = chunk.replace(HASHBANG, '').replaceAll(ORDERING_IMPORT, '');
  const { code } = await transform(
    text.replace(EXPORT_LIST, (_, list: string) => formatExports(list, text)),
    { format: 'cjs', platform: 'node', target: 'node26', supported: { 'dynamic-import': false }, logLevel: 'silent' },
  );
  const [declared, used] = [
    new Set(Array.from(code.matchAll(IMPORT), ([, name]) => name)),
    new Set(code.match(IMPORT_USE)),
  ];
  const lazy = code
    .replaceAll(IMPORT_USE, (name) => (declared.has(name) ? `(${name} ?? load_${name}())` : name))
    .replaceAll(IMPORT, (line, name: string, value: string) =>
      used.has(name) ? `var ${name}; function load_${name}() { return ${name} = ${value}; }` : line,
    );
  return `${text.match(SOURCE)?.at(-1) ?? ''}\n${lazy}${WRAPS_COMMONJS.test(text) ? NAMED_EXPORTS : ''}`;
}

/** Xylem's own exports never change, so they need no getter. Those of packages may, and re-exports must stay lazy. */
function formatExports(list: string, text: string): string {
  const isOwn = /^\/\/ (?:apps|libs)\//m.test(text) && !/^\/\/ .*node_modules\//m.test(text);
  const properties = Array.from(list.matchAll(/([\w$]+)(?: as ([\w$]+))?/g), ([, local, name = local]) =>
    isOwn ? `${name}: ${local}` : `get ${name}() { return ${local}; }`,
  );
  return `module.exports = { __esModule: true, ${properties.join(', ')} };`;
}
