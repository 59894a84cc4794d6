import { globSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';

/** One npm workspace. */
export interface Project {
  readonly name: string;
  /** Path relative to the repository root, with forward slashes. */
  readonly directory: string;
  readonly dependencies: ReadonlySet<string>;
  readonly devDependencies: ReadonlySet<string>;
  /** The specifiers that other projects may import, such as `@xylem/pool` and `@xylem/pool/extras`. */
  readonly entries: ReadonlySet<string>;
  /** The entries that a feature may import: those in `featureExports`, or all of them if there is no such list. */
  readonly featureEntries: ReadonlySet<string>;
  /** The directories and files directly under `src`, lowest first. Empty if the project declares no order. */
  readonly layers: readonly string[];
  /** The project's nx tags. */
  readonly tags: readonly string[];
}

/** The repository as its package.json files describe it. */
export interface Workspace {
  readonly root: string;
  readonly projects: readonly Project[];
  readonly rootDevDependencies: ReadonlySet<string>;
}

/** The package.json fields that the checks read. */
interface PackageJson {
  readonly name?: string;
  readonly workspaces?: readonly string[];
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly layers?: readonly string[];
  readonly nx?: { readonly tags?: readonly string[] };
  readonly featureExports?: readonly string[];
  readonly exports?: Readonly<Record<string, string>>;
}

const IGNORED_PATHS = ['**/node_modules/**', '.git/**', '.nx/**', '.xylem/**', '**/dist/**', 'coverage/**'];
const GENERATED = 'libs/core/wire/src/gen/';
const PRODUCT = /^(?:apps|libs)\/(?!(?:bench|demo|e2e|sim|testing)\/)/;
const TEST_DIRECTORY = /\/(?:src\/(?:[\w-]+\/)*testing|e2e|e2e-kit|bench)\//;

export function readWorkspace(root: string): Workspace {
  const main = readPackage(root, '');
  const directories = globSync([...(main.workspaces ?? [])], { cwd: root })
    .map(withSlashes)
    .sort();
  return {
    root,
    projects: directories
      .filter((directory) => hasPackage(root, directory))
      .map((directory) => readProject(root, directory)),
    rootDevDependencies: new Set(Object.keys(main.devDependencies ?? {})),
  };
}

function readProject(root: string, directory: string): Project {
  const {
    name,
    dependencies,
    devDependencies,
    exports,
    featureExports,
    nx,
    layers = [],
  } = readPackage(root, directory);
  const paths = Object.keys(exports ?? {});
  const toSpecifier = (path: string): string => `${name ?? directory}${path.slice(1)}`;
  return {
    name: name ?? directory,
    directory,
    layers,
    tags: nx?.tags ?? [],
    dependencies: new Set(Object.keys(dependencies ?? {})),
    devDependencies: new Set(Object.keys(devDependencies ?? {})),
    entries: new Set(paths.map(toSpecifier)),
    featureEntries: new Set((featureExports ?? paths).map(toSpecifier)),
  };
}

function hasPackage(root: string, directory: string): boolean {
  return globSync('package.json', { cwd: join(root, directory) }).length === 1;
}

function readPackage(root: string, directory: string): PackageJson {
  return JSON.parse(readFileSync(join(root, directory, 'package.json'), 'utf8')) as PackageJson;
}

/** Returns the sorted paths of all handwritten files, relative to the repository root. */
export function listFiles(root: string): readonly string[] {
  const files = globSync('**/*', { cwd: root, exclude: IGNORED_PATHS, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => withSlashes(join(entry.parentPath, entry.name).slice(root.length + 1)));
  return files.filter((file) => file !== 'package-lock.json' && !file.startsWith(GENERATED)).sort();
}

export function isCode(file: string): boolean {
  return /\.(?:tsx?|mts|mjs|js)$/.test(file);
}

/** Reports whether a file is a test, a test helper or a benchmark, none of which are shipped. */
export function isTestCode(file: string): boolean {
  return file.endsWith('.test.ts') || TEST_DIRECTORY.test(file);
}

/** Reports whether a file is source code that is shipped. */
export function isProductCode(file: string): boolean {
  return PRODUCT.test(file) && isCode(file) && !isTestCode(file);
}

function withSlashes(path: string): string {
  return path.split(sep).join('/');
}
