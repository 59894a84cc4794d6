/** Keeps features out of the tunnel core, by the nx tag `layer:<name>` in each project's package.json. */
import type { Problem } from './check.ts';
import { packageName, type Import } from './imports.ts';
import { isTestCode, type Project, type Workspace } from './workspace.ts';

const FEATURES = ['layer:shared-feature', 'layer:feature'];
const SHIPPED = ['layer:core', ...FEATURES, 'layer:web', 'layer:process'];

/** The layers that the source of each layer may import. Tests may import any. */
const MAY_IMPORT: ReadonlyMap<string, readonly string[]> = new Map([
  ['layer:core', ['layer:core']],
  ['layer:shared-feature', ['layer:core']],
  ['layer:feature', ['layer:core', 'layer:shared-feature']],
  ['layer:web', ['layer:core', ...FEATURES]],
  ['layer:process', ['layer:core', 'layer:web', 'layer:process']],
  ['layer:development', [...SHIPPED, 'layer:development']],
]);

export function tagProblems(
  { projects }: Workspace,
  imports: ReadonlyMap<string, readonly Import[]>,
): readonly Problem[] {
  return projects.flatMap((project): readonly Problem[] => {
    const allowed = MAY_IMPORT.get(layerOf(project));
    if (allowed === undefined) {
      const message = `"nx.tags" must hold one of ${[...MAY_IMPORT.keys()].join(', ')}`;
      return [{ file: `${project.directory}/package.json`, message }];
    }
    const sources = [...imports].filter(([file]) => file.startsWith(`${project.directory}/`) && !isTestCode(file));
    return sources.flatMap(([file, entries]) =>
      entries.flatMap(({ specifier, line }) => {
        const other = projects.find(({ name }) => name === packageName(specifier));
        if (other === undefined || other === project || allowed.includes(layerOf(other))) return [];
        const message = describeViolation(project, file, other);
        return message === undefined ? [] : [{ file, line, message }];
      }),
    );
  });
}

function describeViolation(project: Project, file: string, other: Project): string | undefined {
  const problem = `${layerOf(project)} must not import ${other.name}, which is ${layerOf(other)}`;
  if (layerOf(project) !== 'layer:process' || !isFeature(other)) return problem;
  const list = `${project.directory}/src/features.ts`;
  return file === list ? undefined : `${problem}; only ${list} lists the features`;
}

export function isFeature(project: Project): boolean {
  return FEATURES.includes(layerOf(project));
}

function layerOf({ tags }: Project): string {
  return tags.find((tag) => tag.startsWith('layer:')) ?? '';
}
