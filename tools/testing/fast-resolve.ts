/**
 * Preloaded into every test process. A test loads hundreds of modules, and Node.js checks the file system and the
 * nearest package.json again for each import statement. This hook avoids the repetition. It also seeds property tests.
 */
import { registerHooks } from 'node:module';
import type { ResolveFnOutput } from 'node:module';

const REPOSITORY = new URL('../../', import.meta.url).href;
/** Matches the directory of a project's sources. All files in it resolve a package name in the same way. */
const PROJECT_SOURCES = /^(?:apps|libs\/[^/]+)\/[^/]+\/src\//;
const SEEDED_FAST_CHECK = new URL('seeded-fast-check.ts', import.meta.url).href;

const resolved = new Map<string, ResolveFnOutput>();

registerHooks({
  resolve(specifier, context, nextResolve) {
    const { parentURL, conditions } = context;
    if (specifier === 'fast-check' && parentURL !== SEEDED_FAST_CHECK) return nextResolve(SEEDED_FAST_CHECK, context);
    if (!parentURL?.startsWith(REPOSITORY) || !conditions.includes('import')) return nextResolve(specifier, context);
    const project = PROJECT_SOURCES.exec(parentURL.slice(REPOSITORY.length))?.[0];
    const url = specifier.startsWith('.') ? new URL(specifier, parentURL).href : undefined;
    if (project !== undefined && url?.endsWith('.ts')) return { url, format: 'module-typescript', shortCircuit: true };
    const key = url ?? `${specifier} ${project ?? parentURL}`;
    return resolved.getOrInsertComputed(key, () => ({ ...nextResolve(specifier, context), shortCircuit: true }));
  },
});
