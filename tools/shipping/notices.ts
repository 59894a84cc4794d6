/** Collects the licences of the third-party packages that Xylem bundles. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The workspaces whose dependencies, followed transitively, make up the shipped program. */
const SHIPPED_WORKSPACE = 'apps/cli';
const LICENCE_FILE = /^(licen[cs]e|copying|notice)\b/i;

interface LockEntry {
  readonly version?: string;
  readonly license?: string;
  readonly resolved?: string;
  readonly link?: boolean;
  readonly dependencies?: Readonly<Record<string, string>>;
}

/** Returns the text of THIRD-PARTY-NOTICES: the name, version and licence text of every production dependency. */
export function thirdPartyNotices(root: string): string {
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
      if (found !== undefined) paths.add(found);
    }
  }
  const sections = [...paths]
    .filter((path) => path.includes('node_modules/') && packages[path]?.link !== true && existsSync(join(root, path)))
    .sort()
    .map((path) => {
      const { version = '', license = 'see below' } = packages[path] ?? {};
      const files = readdirSync(join(root, path)).filter((file) => LICENCE_FILE.test(file));
      const texts = files.map((file) => readFileSync(join(root, path, file), 'utf8').trim());
      return [`${path.split('node_modules/').at(-1) ?? ''} ${version} (${license})`, ...texts].join('\n\n');
    });
  const intro =
    'Xylem includes the packages below. Its executable also includes Node.js: https://github.com/nodejs/node/blob/main/LICENSE';
  return `${[intro, ...sections].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}

/** Returns the places where Node looks for `name` when the package at `path` imports it, nearest first. */
function searchPaths(path: string, name: string): readonly string[] {
  const parts = path.split('/');
  return [...parts.keys(), parts.length].map((dropped) =>
    [...parts.slice(0, parts.length - dropped), 'node_modules', name].join('/'),
  );
}
