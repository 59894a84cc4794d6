/** Decides which files `npm test` runs: those that start no process or service, and the ones listed here. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

/** These files must pass without root, without /proc and with no address but 127.0.0.1. See `@xylem/testkit/skips`. */
export const LISTED_FILES: readonly string[] = [
  'apps/e2e/src/tunnels/discovery.test.ts',
  'apps/e2e/src/tunnels/haproxy.test.ts',
  'apps/leaf-agent/src/attach.test.ts',
  'apps/leaf-agent/src/dial.test.ts',
  'apps/leaf-agent/src/permission.test.ts',
  'apps/leaf-agent/src/resume.test.ts',
  'apps/registry/src/rollback.test.ts',
  'apps/registry/src/session.test.ts',
  'apps/root-proxy/src/auth/authorisation.test.ts',
  'apps/root-proxy/src/auth/signed-dials.test.ts',
  'apps/root-proxy/src/drain.test.ts',
  'libs/core/platform/src/services.test.ts',
  'libs/core/store/src/compliance.test.ts',
  'libs/features/ssh/e2e/ssh.test.ts',
];

/** Servers do not run on Windows, and most other tests rely on file modes, signals or Unix sockets. */
export const WINDOWS_PROJECTS: RegExp = /^libs\/(?:core\/(?:base|discovery|policy|status|wire)|testing\/simulator)\//;

/** Marks a file whose imports do not show that it starts a process. batch-process.ts fails one that lacks the mark. */
const MARK = /^\/\/ @test-starts: \S/m;
/** Matches what starts a process or a service. */
const STARTER = /^node:child_process$|\/apps\/(?:leaf-agent|registry|root-proxy)\/src\/app\.ts$/;
/** Imports of product code are not followed, because most of it can reach `node:child_process` without using it. */
const TEST_SUPPORT = /^tools\/|\/testing\//;
const IMPORT = /^(import|export) (?!type )([\w\s,{}*]+) from '([^']+)';$|\bawait import\('([^']+)'\)/gm;

/** Reports whether a test file, or a test helper that it uses, imports something that starts a process or a service. */
export function startsProcessOrService(root: string, file: string): boolean {
  if (MARK.test(readFileSync(join(root, file), 'utf8'))) return true;
  const base = pathToFileURL(join(root, '/')).href;
  const seen = new Set<string>();
  const visit = (url: string, wanted: readonly string[]): boolean =>
    [...readFileSync(new URL(url), 'utf8').matchAll(IMPORT)].some((match) => {
      const [, keyword, clause = '*'] = match;
      const names: readonly string[] = clause.match(/\w+|\*/g) ?? [];
      const isUsed =
        keyword !== 'export' || wanted.includes('*') || ['*', ...wanted].some((name) => names.includes(name));
      const target = resolveImport(match[3] ?? match[4] ?? '', url);
      if (!isUsed || seen.has(target + clause)) return false;
      seen.add(target + clause);
      const isSupport = target.startsWith(base) && TEST_SUPPORT.test(target.slice(base.length));
      return STARTER.test(target) || (isSupport && visit(target, names));
    });
  try {
    return visit(base + file, []);
  } catch {
    // Running the file reports the import that cannot be resolved.
    return false;
  }
}

function resolveImport(specifier: string, parent: string): string {
  if (specifier.startsWith('.')) return new URL(specifier, parent).href;
  return specifier.startsWith('@xylem/') ? import.meta.resolve(specifier) : specifier;
}

/** Returns the programs that a file names in calls of `withoutPrograms`. */
export function findNeededPrograms(root: string, file: string): readonly string[] {
  const calls = readFileSync(join(root, file), 'utf8').matchAll(/\bwithoutPrograms\(('[^)]+)\)/g);
  return [...calls].flatMap(([, names = '']) => names.match(/[\w-]+/g) ?? []);
}
