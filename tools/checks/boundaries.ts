import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join } from 'node:path';

import { toCheckOutcome, type Check, type CheckOutcome, type Problem } from './check.ts';
import { cycleProblems } from './cycles.ts';
import { readImports, packageName, type Import } from './imports.ts';
import { layerProblems } from './layers.ts';
import { isFeature, tagProblems } from './tags.ts';
import { isCode, isTestCode, listFiles, readWorkspace, type Project, type Workspace } from './workspace.ts';

const ARCHITECTURE = 'docs/internals/architecture.md';
const PROJECT_ROW = /^\| `([\w/-]+)` \|/gm;

/** Checks that a project imports only earlier projects in the "Projects" table, by package name, and declares them. */
export const boundaries: Check = {
  name: 'boundaries',
  purpose: `imports follow the projects' tags and their order in ${ARCHITECTURE}, and form no cycle`,
  run: checkBoundaries,
};

function checkBoundaries(root: string): Promise<CheckOutcome> {
  const workspace = readWorkspace(root);
  const imports = new Map(
    listFiles(root)
      .filter(isCode)
      .map((file) => [file, readImports(root, file)]),
  );
  return Promise.resolve(
    toCheckOutcome([
      ...orderProblems(workspace),
      ...workspace.projects.flatMap(exportProblems),
      ...sourceProblems(workspace, imports),
      ...tagProblems(workspace, imports),
      ...layerProblems(workspace),
      ...cycleProblems(imports),
    ]),
  );
}

function orderProblems({ root, projects }: Workspace): readonly Problem[] {
  const order = [...readFileSync(join(root, ARCHITECTURE), 'utf8').matchAll(PROJECT_ROW)].map(
    ([, directory]) => directory,
  );
  return projects.flatMap(({ directory, dependencies }) => {
    const position = order.indexOf(directory);
    if (position < 0) return [{ file: ARCHITECTURE, message: `the table "Projects" must list ${directory}` }];
    return projects
      .filter((other) => dependencies.has(other.name) && order.indexOf(other.directory) >= position)
      .map(({ name }) => ({ file: `${directory}/package.json`, message: `${name} comes later in ${ARCHITECTURE}` }));
  });
}

/** A pattern would make every file of a shipped project part of its interface. */
function exportProblems({ directory, entries, featureEntries, tags }: Project): readonly Problem[] {
  const patterns = tags.includes('layer:development') ? [] : [...entries].filter((entry) => entry.includes('*'));
  const unexported = [...featureEntries].filter((entry) => !entries.has(entry));
  return [
    ...patterns.map((entry) => `"exports" has the pattern ${entry}; list each module`),
    ...unexported.map((entry) => `"featureExports" lists ${entry}, which is not in "exports"`),
  ].map((message) => ({ file: `${directory}/package.json`, message }));
}

function sourceProblems(workspace: Workspace, imports: ReadonlyMap<string, readonly Import[]>): readonly Problem[] {
  return [...imports].flatMap(([file, entries]) => {
    const project = workspace.projects.find(({ directory }) => file.startsWith(`${directory}/`));
    if (project === undefined) return [];
    return entries.flatMap((entry) => {
      const message = findViolation(workspace, project, file, entry);
      return message === undefined ? [] : [{ file, line: entry.line, message }];
    });
  });
}

function findViolation(workspace: Workspace, project: Project, file: string, entry: Import): string | undefined {
  const { specifier, target } = entry;
  if (target !== undefined) {
    return target.startsWith(`${project.directory}/`)
      ? undefined
      : `${specifier} leaves the package; import it by name`;
  }
  if (isBuiltin(specifier)) return undefined;
  const name = packageName(specifier);
  const own = workspace.projects.find((candidate) => candidate.name === name);
  if (own !== undefined && specifier !== name && !own.entries.has(specifier) && !own.entries.has(`${name}/*`))
    return `${specifier} reaches inside ${name}; import a module that "exports" lists in ${own.directory}/package.json`;
  if (isFeature(project) && !isTestCode(file) && own?.entries.has(specifier) && !own.featureEntries.has(specifier))
    return `features may not use ${specifier}; see "featureExports" in ${own.directory}/package.json`;
  return isDeclared(workspace, project, name, file)
    ? undefined
    : `${name} is not declared in ${project.directory}/package.json`;
}

/** Tests and tools may also use the development dependencies of the root package.json. */
function isDeclared(workspace: Workspace, project: Project, name: string, file: string): boolean {
  if (project.dependencies.has(name)) return true;
  const forTests = project.devDependencies.has(name) || workspace.rootDevDependencies.has(name);
  return forTests && (isTestCode(file) || project.directory === 'tools');
}
