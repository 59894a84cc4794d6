import { buildWebAssets } from '@xylem/web/build';
import { build, transform } from 'esbuild';
import type { BuildOptions, Plugin } from 'esbuild';
import { readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import protobuf from 'protobufjs';

import { toLazyCommonJs } from './lazy-imports.ts';

const CLI = 'apps/cli/src/main.ts';
/** esbuild is needed only to build the web UI, which the bundle already contains. */
const NEVER_LOADED = ['esbuild'];
/** Optional native modules that ssh2 works without. */
const NATIVE = ['cpu-features', '*.node'];

/**
 * Modules that get a chunk of their own: Xylem's, and the polyfill of @peculiar/x509. In one chunk with that library, the
 * polyfill would run after it.
 */
const OWN_CHUNK = /\.ts$|\/reflect-metadata\/Reflect\.js$/;

/** Modules that depend on class names. Preserving names in all modules would add about 5% to the cost of a dial. */
const KEEP_NAMES = /\/(?:ssh2\/lib\/server|oidc-provider\/lib\/.*)\.js$/;

/** Self-contained CommonJS chunks, keyed by file name. `main.js` loads the others on demand. */
export type Program = ReadonlyMap<string, string>;

/**
 * Bundles all commands and services, with a chunk for each module. The output is CommonJS, because a single executable
 * application cannot load ES modules. It is ASCII except for comments, and not minified so that stack traces stay readable.
 */
export async function bundleProgram(root: string, entryPoint: string = CLI): Promise<Program> {
  const options = {
    absWorkingDir: root,
    outdir: root,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    external: [...NEVER_LOADED, ...NATIVE],
    // A string is inlined where it is used. An array would go into the chunk that every process loads.
    define: { XYLEM_PAGE: JSON.stringify(await serializeWebAssets()) },
    plugins: [protoFiles, classNames],
    legalComments: 'eof',
    write: false,
    logLevel: 'silent',
  } as const satisfies BuildOptions;
  const { metafile } = await build({ ...options, entryPoints: [entryPoint], metafile: true });
  // esbuild never puts two entry points into one chunk.
  const modules = Object.values(metafile.outputs)
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([path, { bytesInOutput }]) => bytesInOutput > 0 && OWN_CHUNK.test(path) && path !== entryPoint)
    .map(([path]) => ({ in: path, out: path.replaceAll('/', '-') }));
  const { outputFiles } = await build({ ...options, entryPoints: [{ in: entryPoint, out: 'main' }, ...modules] });
  const texts = new Map(outputFiles.map((file) => [basename(file.path), file]));
  const needed = new Map([['main.js', '']]);
  for (const name of needed.keys()) {
    const text = texts.get(name)?.text ?? '';
    needed.set(name, text);
    for (const [, next = ''] of text.matchAll(/(?:from |import\()"\.\/(.*?)"/g))
      if (texts.has(next) && !needed.has(next)) needed.set(next, '');
  }
  return new Map(
    await Promise.all([...needed].map(async ([name, text]) => [name, await toLazyCommonJs(text)] as const)),
  );
}

/** Inlines or stubs out the .proto files that dependencies would read at run time. */
const protoFiles: Plugin = {
  name: 'proto-files',
  setup(bundle) {
    // grpc-js loads .proto files only for channelz and ORCA, which Xylem does not use.
    bundle.onResolve({ filter: /^@grpc\/proto-loader$/ }, ({ importer }) =>
      importer.includes('/@grpc/grpc-js/') ? { external: true } : undefined,
    );
    bundle.onLoad({ filter: /\/etcd3\/lib\/connection-pool\.js$/ }, ({ path }) => {
      const read = 'loadSync)(`${__dirname}/../proto/rpc.proto`';
      const text = readFileSync(path, 'utf8');
      if (!text.includes(read))
        throw new Error(`${path} does not load its .proto file as etcd3 1.1.2 does; update this plugin`);
      const root = new protobuf.Root().loadSync(join(dirname(path), '../proto/rpc.proto'), { keepCase: true });
      return { contents: text.replace(read, () => `fromJSON)(${JSON.stringify(root.toJSON())}`) };
    });
  },
};

const classNames: Plugin = {
  name: 'class-names',
  setup(bundle) {
    bundle.onLoad({ filter: KEEP_NAMES }, async ({ path }) => {
      const { code } = await transform(readFileSync(path, 'utf8'), { keepNames: true });
      return { contents: code };
    });
  },
};

/** Builds the web UI assets in the form that apps/web expects in a bundle. */
async function serializeWebAssets(): Promise<string> {
  const files = [...(await buildWebAssets())];
  return JSON.stringify(files.map(([path, { type, gzipped }]) => [path, type, gzipped.toString('base64')]));
}
