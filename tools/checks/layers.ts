import { matchesGlob } from 'node:path';

import type { Problem } from './check.ts';
import { readImports } from './imports.ts';
import { isCode, isTestCode, listFiles, type Project, type Workspace } from './workspace.ts';

const SIBLINGS = '/*/**';

/**
 * Inside a project that declares `layers` in its package.json, a layer imports only itself and the layers before it. A
 * layer is a directory or file in `src`, or a subdirectory or pattern that takes its files out of their directory's layer.
 * Under a pattern that ends in `SIBLINGS`, the directories that its `*` matches must not import each other.
 */
export function layerProblems({ root, projects }: Workspace): readonly Problem[] {
  const sources = listFiles(root).filter((file) => isCode(file) && !isTestCode(file));
  return projects
    .filter(({ layers }) => layers.length > 0)
    .flatMap((project) =>
      sources
        .filter((file) => file.startsWith(`${project.directory}/src/`))
        .flatMap((file) => fileProblems(root, project, file)),
    );
}

function fileProblems(root: string, { directory, layers }: Project, file: string): readonly Problem[] {
  const layerOf = (path: string): string => {
    const inside = path.slice(`${directory}/src/`.length);
    const isMatch = (layer: string): boolean =>
      matchesGlob(inside, layer) || (layer.includes('/') && inside.startsWith(`${layer}/`));
    return layers.find(isMatch) ?? inside.split('/')[0] ?? '';
  };
  const own = layerOf(file);
  if (!layers.includes(own)) return [{ file, message: `add "${own}" to "layers" in ${directory}/package.json` }];
  const siblingOf = (path: string): string =>
    path
      .slice(`${directory}/src/`.length)
      .split('/', own.split('/').length - 1)
      .join('/');
  const findViolation = (target: string): string | undefined => {
    const other = layerOf(target);
    if (layers.indexOf(other) > layers.indexOf(own))
      return `${own} must not import ${other}, which is a later layer in ${directory}/package.json`;
    if (other !== own || !own.endsWith(SIBLINGS) || siblingOf(target) === siblingOf(file)) return undefined;
    return `${siblingOf(file)} must not import ${siblingOf(target)}; move what they share to an earlier layer`;
  };
  return readImports(root, file).flatMap(({ target, line }) => {
    const message = target === undefined ? undefined : findViolation(target);
    return message === undefined ? [] : [{ file, line, message }];
  });
}
