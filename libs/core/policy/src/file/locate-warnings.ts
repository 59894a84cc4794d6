import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { PolicyDocument } from './document.ts';
import type { PolicyProblem, YamlPath } from './document.ts';
import type { PolicyWarning, WarningPath, WarningStep } from './warning-paths.ts';

/**
 * Adds to each warning the position of the value that it is about. A warning about the policy as a whole gets line 0.
 *
 * @param text A valid policy.
 */
export function locatePolicyWarnings(text: string, warnings: readonly PolicyWarning[]): readonly PolicyProblem[] {
  if (warnings.length === 0) return [];
  const document = new PolicyDocument(removeByteOrderMarks(text));
  const plain = document.plain();
  return warnings.map(({ paths, ...warning }) => {
    const path = paths.map((each) => resolvePath(plain, each)).find((each) => each !== undefined && document.has(each));
    return { ...(path === undefined ? { line: 0, column: 0 } : document.locate(path)), ...warning };
  });
}

/**
 * Converts a warning path to a YAML path by looking up the index of each list item. Returns undefined if an item is not
 * found.
 */
function resolvePath(root: unknown, steps: WarningPath): YamlPath | undefined {
  const path: (string | number)[] = [];
  let value = root;
  for (const step of steps) {
    const key = typeof step === 'string' ? step : findItem(value, step);
    if (key === -1) return undefined;
    path.push(key);
    value = valueAt(value, key);
  }
  return path;
}

function findItem(list: unknown, step: Exclude<WarningStep, string>): number {
  if (!Array.isArray(list)) return -1;
  if ('name' in step) return list.findIndex((item) => valueAt(item, 'name') === step.name);
  const wanted = step.spellings.map((each) => each.toLowerCase());
  return list.findIndex((item) => typeof item === 'string' && wanted.includes(item.toLowerCase()));
}

function valueAt(value: unknown, key: string | number): unknown {
  return typeof value === 'object' && value !== null ? Reflect.get(value, key) : undefined;
}
