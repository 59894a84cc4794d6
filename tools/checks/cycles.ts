import type { Problem } from './check.ts';
import type { Import } from './imports.ts';

/**
 * Reports the imports that close a cycle. Unlike the linter's rule, it follows `import()` too. Cycles between projects
 * are ruled out by their order.
 */
export function cycleProblems(imports: ReadonlyMap<string, readonly Import[]>): readonly Problem[] {
  const problems: Problem[] = [];
  const visited = new Set<string>();
  const visit = (file: string, importers: readonly string[]): void => {
    if (visited.has(file)) return;
    visited.add(file);
    const path = [...importers, file];
    for (const { target, line } of imports.get(file) ?? []) {
      if (target === undefined) continue;
      const start = path.indexOf(target);
      if (start < 0) visit(target, path);
      else problems.push({ file, line, message: `import cycle: ${[...path.slice(start), target].join(' -> ')}` });
    }
  };
  for (const file of imports.keys()) visit(file, []);
  return problems;
}
