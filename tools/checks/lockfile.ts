import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { toCheckOutcome, type Check, type CheckOutcome, type Problem } from './check.ts';
import { runCheckCommand } from './command.ts';

const FILE = 'package-lock.json';
const REGISTRY_HOST = 'registry.npmjs.org';

/** The fields of a lockfile entry that this check reads. */
interface LockEntry {
  readonly resolved?: string;
  readonly integrity?: string;
  readonly link?: boolean;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

/** Checks that `npm ci` works on every platform and that each package comes from the npm registry with a checksum. */
export const lockfile: Check = {
  name: 'lockfile',
  purpose: 'package-lock.json is complete for every platform and only names the npm registry',
  run: checkLockfile,
};

async function checkLockfile(root: string): Promise<CheckOutcome> {
  const text = readFileSync(join(root, FILE), 'utf8');
  const { packages } = JSON.parse(text) as { packages: Readonly<Record<string, LockEntry>> };
  const entries = Object.entries(packages);
  const outcome = toCheckOutcome([
    ...missingBinaries(packages),
    ...projectCopies(Object.keys(packages)),
    ...entries.flatMap(([path, entry]) => sourceProblem(path, entry)),
  ]);
  if (outcome.kind === 'failed') return outcome;
  const { ok, output } = await runCheckCommand(root, 'npm', ['ci', '--dry-run', '--offline', '--no-audit']);
  if (ok && !/\bMissing:/.test(output)) return outcome;
  return {
    kind: 'failed',
    output: `${FILE}: does not match the package.json files; run \`npm install\` and commit it\n${output}`,
  };
}

/** Finds missing platform binaries. They are optional packages, which npm sometimes omits from the lockfile. */
function missingBinaries(packages: Readonly<Record<string, LockEntry>>): readonly Problem[] {
  return Object.entries(packages).flatMap(([path, entry]) =>
    Object.keys(entry.optionalDependencies ?? {})
      .filter((name) => !isLocked(packages, path, name))
      .map((name) => ({ file: FILE, message: `${path} needs ${name} on another platform, and it is missing` })),
  );
}

/** Finds packages that npm installs once for each project. The executable would contain and load every copy. */
function projectCopies(paths: readonly string[]): readonly Problem[] {
  const inProjects = paths.filter((path) => /^(?:apps|libs)\/.*\/node_modules\//.test(path));
  return [...Map.groupBy(inProjects, (path) => path.split('/node_modules/').at(-1))]
    .filter(([, copies]) => copies.length > 1)
    .map(([name, { length }]) => ({
      file: FILE,
      message: `${length} projects have their own copy of ${name}; run \`npm dedupe\``,
    }));
}

/** Reports whether `name` resolves from `path`, searching each enclosing node_modules as Node.js does. */
function isLocked(packages: Readonly<Record<string, LockEntry>>, path: string, name: string): boolean {
  for (let at = path; ; at = at.slice(0, Math.max(0, at.lastIndexOf('/')))) {
    if (packages[at === '' ? `node_modules/${name}` : `${at}/node_modules/${name}`] !== undefined) return true;
    if (at === '') return false;
  }
}

function sourceProblem(path: string, { resolved, integrity, link }: LockEntry): readonly Problem[] {
  if (link === true || !path.includes('node_modules/')) return [];
  if (resolved !== undefined && !isFromRegistry(resolved)) {
    return [{ file: FILE, message: `${path} comes from ${resolved}, not from the npm registry` }];
  }
  return integrity === undefined ? [{ file: FILE, message: `${path} has no checksum` }] : [];
}

function isFromRegistry(resolved: string): boolean {
  return URL.canParse(resolved) && new URL(resolved).host === REGISTRY_HOST;
}
