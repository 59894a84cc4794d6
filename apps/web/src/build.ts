import { readFile } from 'node:fs/promises';
import { basename, extname, join } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { build, transform } from 'esbuild';
import type { Metafile, Plugin } from 'esbuild';
import { PRELOADING_DOCUMENTS } from './documents.ts';

export interface WebAsset {
  readonly type: string;
  readonly gzipped: Buffer;
}

const SOURCE_DIRECTORY = import.meta.dirname;
const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
};
const TARGET = ['chrome120', 'firefox121', 'safari17.4'];
const FIRST_SCREEN_STYLES: ReadonlySet<string> = new Set(['style.css', 'sites.css']);
/** Replaces the Node-only modules that shared code imports. */
const BROWSER_STUBS = join(SOURCE_DIRECTORY, 'not-in-browsers.ts');

/** Matches the `create` and `fromPartial` methods of a generated message, which the web UI never calls. */
const FACTORY_METHODS = /^ {2}(?:create|fromPartial)<.*\n(?: {4}.*\n)* {2}\},\n/gm;
/** Matches the code that encodes unknown fields, which is the same in every generated message. */
const UNKNOWN_FIELDS = /^ {4}if \(message\._unknownFields !== undefined\) \{\n(?: {6}.*\n)* {4}\}\n/gm;
/** Matches the encoder of a response, which a browser only decodes. */
const RESPONSE_ENCODERS = /(?<=^export const \w+Response: .*\n) {2}encode\(.*\n(?: {4}.*\n)* {2}\},\n/gm;
/** Matches a service's streaming method, which a browser cannot call. */
const STREAMING_METHODS =
  /^ {2}\w+: \{\n {4}path: .*\n {4}(?:requestStream: true|.*\n {4}responseStream: true).*\n(?: {4}.*\n)* {2}\},\n/gm;

/**
 * Removes the methods that a browser never calls, and moves the encoding of unknown fields into one function. Also marks the
 * generated gRPC stubs as pure, so that unused messages can be tree-shaken.
 */
const WITHOUT_STUBS: Plugin = {
  name: 'without-stubs',
  setup(bundler) {
    bundler.onLoad({ filter: /\/wire\/src\/gen\/.*\.ts$/ }, async ({ path }) => {
      const contents = (await readFile(path, 'utf8')).replaceAll('= makeGeneric', '= /* @__PURE__ */ makeGeneric');
      const shared = `function encodeUnknown(message, writer) {${contents.match(UNKNOWN_FIELDS)?.[0] ?? ''}}`;
      const messages = contents
        .replace(FACTORY_METHODS, '')
        .replace(STREAMING_METHODS, '')
        .replace(RESPONSE_ENCODERS, '')
        .replace(UNKNOWN_FIELDS, 'encodeUnknown(message, writer);');
      return { contents: messages + shared, loader: 'ts' };
    });
  },
};

/**
 * Converts a feature's style sheet to a module that injects the styles into the document, so that the styles load with
 * the feature's code. Otherwise esbuild would merge all styles into the main style sheet, which the first screen loads.
 * Injected styles come before the main style sheet in the cascade.
 */
const STYLES_WITH_CODE: Plugin = {
  name: 'styles-with-code',
  setup(bundler) {
    bundler.onLoad({ filter: /\.css$/ }, async ({ path }) => {
      if (FIRST_SCREEN_STYLES.has(basename(path))) return undefined;
      const { code } = await transform(await readFile(path, 'utf8'), { loader: 'css', minify: true, target: TARGET });
      const style = `Object.assign(document.createElement('style'), { textContent: ${JSON.stringify(code)} })`;
      return { contents: `document.querySelector('link[rel=stylesheet]').before(${style});`, loader: 'js' };
    });
  },
};

/** Bundles the web UI into HTML documents and content-hashed files under `/assets/`. */
export async function buildWebAssets(): Promise<ReadonlyMap<string, WebAsset>> {
  const { outputFiles, metafile } = await build({
    entryPoints: { page: join(SOURCE_DIRECTORY, 'main.tsx') },
    outdir: join(SOURCE_DIRECTORY, 'assets'),
    entryNames: '[name]-[hash]',
    chunkNames: '[name]-[hash]',
    assetNames: '[name]-[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    target: TARGET,
    jsx: 'automatic',
    jsxImportSource: 'preact',
    alias: { '@grpc/grpc-js': BROWSER_STUBS, 'node:util': BROWSER_STUBS, 'node:crypto': BROWSER_STUBS },
    plugins: [WITHOUT_STUBS, STYLES_WITH_CODE],
    define: { Buffer: 'Uint8Array', 'Buffer.byteLength': 'globalThis.utf8ByteLength' },
    minify: true,
    legalComments: 'none',
    write: false,
    metafile: true,
    logLevel: 'silent',
  });
  const assets = outputFiles.map(({ path, contents }) => [`/assets/${basename(path)}`, contents] as const);
  const template = await readFile(join(SOURCE_DIRECTORY, 'index.html'), 'utf8');
  const documents = [{ file: '/index.html', modules: [] }, ...PRELOADING_DOCUMENTS].map(
    ({ file, modules }) => [file, fillDocument(template, metafile, modules)] as const,
  );
  const all: readonly (readonly [string, Uint8Array | string])[] = [...documents, ...assets];
  return new Map(await Promise.all(all.map(async ([path, content]) => [path, await packed(path, content)] as const)));
}

/** Preloads all imports of the first screen and of `modules`; discovering them one by one costs a round trip each. */
function fillDocument(template: string, { outputs }: Metafile, modules: readonly string[]): string {
  const find = (name: string, extension = 'js'): string => {
    const found = Object.keys(outputs).find((path) => new RegExp(`/${name}-\\w+\\.${extension}$`).test(path));
    if (found === undefined) throw new Error(`the web UI's bundle has no ${name}.${extension}`);
    return found;
  };
  const withImports = (path: string): readonly string[] => [
    path,
    ...(outputs[path]?.imports ?? []).flatMap((next) =>
      next.kind === 'import-statement' ? withImports(next.path) : [],
    ),
  ];
  const url = (path: string): string => `/assets/${basename(path)}`;
  const first = withImports(find('page'));
  // The low priority lets the session request pass the files that wait for one of the browser's six connections.
  const links = [...new Set([...first, ...modules.flatMap((name) => withImports(find(name)))])].map(
    (path) => `<link rel="modulepreload" href="${url(path)}"${first.includes(path) ? '' : ' fetchpriority="low"'} />`,
  );
  return template
    .replace('{script}', url(find('page')))
    .replace('{style}', url(find('page', 'css')))
    .replace('<!-- preload -->', links.join(''));
}

async function packed(path: string, content: Uint8Array | string): Promise<WebAsset> {
  const type = TYPES[extname(path)] ?? 'application/octet-stream';
  // A lower memLevel ends blocks sooner, which makes a bundle of dissimilar modules slightly smaller.
  return { type, gzipped: await promisify(gzip)(content, { level: 9, memLevel: 6 }) };
}
