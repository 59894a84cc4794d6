/** Builds the npm package `xylem-discovery`: one module without dependencies, its types and an example. */
import { copyFileSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

import { build } from 'esbuild';
import ts from 'typescript';

import type { ReleaseArtifacts } from './packages.ts';
import { run } from './run.ts';

const NAME = 'xylem-discovery';
const ENTRY = 'discovery/src/library';
const BASE = 'base/src/index';

/** Resolves with the path of the tarball. */
export async function makeDiscoveryPackage({ root, version, directory }: ReleaseArtifacts): Promise<string> {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'xylem-discovery-'));
  const libraries = join(root, 'libs', 'core');
  const { license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly license: string };
  const manifest = {
    name: NAME,
    version,
    description: 'Find and claim every server behind one load balancer, over any transport',
    license,
    type: 'module',
    exports: { types: `./types/${ENTRY}.d.ts`, default: './index.js' },
    imports: { '#base': { types: `./types/${BASE}.d.ts` } },
  };
  writeFileSync(join(scratch.path, 'package.json'), JSON.stringify(manifest, undefined, 2));
  copyFileSync(join(root, 'LICENSE'), join(scratch.path, 'LICENSE'));
  const example = readFileSync(join(import.meta.dirname, 'discovery-example.ts'), 'utf8');
  writeFileSync(join(scratch.path, 'example.ts'), example.replaceAll('@xylem/discovery/library', NAME));
  const entryPoints = [join(libraries, `${ENTRY}.ts`)];
  await build({
    entryPoints,
    bundle: true,
    format: 'esm',
    platform: 'neutral',
    outfile: join(scratch.path, 'index.js'),
  });
  writeDeclarations(libraries, entryPoints, join(scratch.path, 'types'));
  return join(directory, run(['npm', 'pack', '--silent', '--pack-destination', directory], 'npm', scratch.path).trim());
}

function writeDeclarations(rootDir: string, entryPoints: readonly string[], outDir: string): void {
  const program = ts.createProgram(entryPoints, {
    rootDir,
    outDir,
    declaration: true,
    emitDeclarationOnly: true,
    allowImportingTsExtensions: true,
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.NodeNext,
    // TypeScript writes no declarations for what it finds through node_modules.
    paths: { '@xylem/base': [join(rootDir, `${BASE}.ts`)] },
  });
  const { emitSkipped } = program.emit(undefined, (path, text) => {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text.replaceAll(/(["'])@xylem\/base\1/g, "'#base'"));
  });
  if (emitSkipped) throw new Error(`Cannot write the types of ${NAME}; run: npm run typecheck`);
}
