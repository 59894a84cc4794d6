/** Collects the licences of the third-party packages that Xylem bundles. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The workspaces whose dependencies, followed transitively, make up the shipped program. */
const SHIPPED_WORKSPACE = 'apps/cli';
const LICENCE_FILE = /^(licen[cs]e|copying|notice)\b/i;
/** Packages without a licence file, and their source files that begin with the notices. */
const NOTICES_IN_SOURCE = new Map([['@bufbuild/protobuf', ['dist/esm/index.js', 'dist/esm/wire/varint.js']]]);
/** Packages under the MIT licence that ship no notice at all, and the copyright in their repository. */
const MIT_COPYRIGHTS = new Map([['koa-compose', 'Copyright (c) 2013 TJ Holowaychuk']]);

interface LockEntry {
  readonly version?: string;
  readonly license?: string;
  readonly resolved?: string;
  readonly link?: boolean;
  readonly dependencies?: Readonly<Record<string, string>>;
}

interface BundledPackage {
  readonly name: string;
  readonly version: string;
  readonly license: string | undefined;
  readonly directory: string;
}

/**
 * Returns the text of THIRD-PARTY-NOTICES: the name, version and licence text of every production dependency.
 * `node` is the path of the Node.js executable that is distributed with them, if any.
 */
export function thirdPartyNotices(root: string, node?: string): string {
  const sections = listBundledPackages(root).map(({ name, version, license = 'see below', directory }) => {
    const files = readdirSync(directory).filter((file) => LICENCE_FILE.test(file));
    const texts = files.map((file) => readFileSync(join(directory, file), 'utf8').trim());
    for (const file of NOTICES_IN_SOURCE.get(name) ?? [])
      texts.push(...(/^(?:\/\/.*\n)+/.exec(readFileSync(join(directory, file), 'utf8')) ?? []));
    const copyright = MIT_COPYRIGHTS.get(name);
    if (copyright !== undefined)
      texts.push(
        readFileSync(join(root, 'node_modules/koa/LICENSE'), 'utf8')
          .replace(/^Copyright.*/m, copyright)
          .trim(),
      );
    return [`${name} ${version} (${license})`, ...texts].join('\n\n');
  });
  if (node !== undefined) sections.push(readFileSync(join(dirname(node), '..', 'LICENSE'), 'utf8').trim());
  return `${['Xylem includes the software below.', ...sections].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}

export function listBundledPackages(root: string): readonly BundledPackage[] {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
    readonly packages: Readonly<Record<string, LockEntry>>;
  };
  const paths = new Set([SHIPPED_WORKSPACE]);
  // Iterating a Set also visits the entries added meanwhile.
  for (const path of paths) {
    const entry = packages[path];
    if (entry?.link === true && entry.resolved !== undefined) paths.add(entry.resolved);
    for (const name of Object.keys(entry?.dependencies ?? {})) {
      const found = searchPaths(path, name).find((candidate) => candidate in packages);
      // esbuild only builds the web UI.
      if (found !== undefined && name !== 'esbuild') paths.add(found);
    }
  }
  return [...paths]
    .filter((path) => path.includes('node_modules/') && packages[path]?.link !== true && existsSync(join(root, path)))
    .sort()
    .map((path) => {
      const { version = '', license } = packages[path] ?? {};
      return { name: path.split('node_modules/').at(-1) ?? '', version, license, directory: join(root, path) };
    });
}

/** Returns the places where Node looks for `name` when the package at `path` imports it, nearest first. */
function searchPaths(path: string, name: string): readonly string[] {
  const parts = path.split('/');
  return [...parts.keys(), parts.length].map((dropped) =>
    [...parts.slice(0, parts.length - dropped), 'node_modules', name].join('/'),
  );
}
