import { toFlagName, toEnvVariable } from '../config/key.ts';
import type { ConfigKey } from '../config/key.ts';
import type { ConfigProblem } from '../config/problem.ts';
import type { ConfigLayer } from '../config/layer.ts';

/** How a configuration key of an earlier release is handled. None of these keys appears in --help. */
export type LegacyKey =
  /** The key was renamed, and its value is used for `replacement`. */
  | { readonly status: 'aliased'; readonly replacement: string; readonly advice?: string }
  /** The key is still in the schema and still takes effect. A warning is printed only if `advice` is set. */
  | { readonly status: 'deprecated'; readonly advice?: string }
  /** The key is obsolete. It is ignored with a warning. */
  | { readonly status: 'ignored'; readonly reason: string; readonly type?: ConfigKey['type'] }
  /** The key was removed for security reasons. Setting it is an error unless the value is listed in `harmless`. */
  | {
      readonly status: 'refused';
      readonly remedy: string;
      readonly harmless?: readonly (string | number | boolean)[];
      readonly type?: ConfigKey['type'];
    };

/** Legacy keys by dotted name, such as `tunnel.listen`. */
export type LegacyKeys = Readonly<Record<string, LegacyKey>>;

/** A current or legacy configuration key, with its status. */
export interface AcceptedKey extends ConfigKey {
  readonly status: 'current' | LegacyKey['status'];
  /** The current name of an aliased key. */
  readonly replacement?: string;
}

/** Returns the schema's keys, followed by the legacy keys that are not part of it. */
export function acceptedKeys(keys: readonly ConfigKey[], legacy: LegacyKeys): readonly AcceptedKey[] {
  const inSchema = keys.map((key): AcceptedKey => ({ ...key, status: legacy[key.name]?.status ?? 'current' }));
  const others = Object.entries(legacy).flatMap(([name, entry]): AcceptedKey[] => {
    if (entry.status === 'deprecated') return [];
    if (entry.status !== 'aliased') return [{ ...bareKey(name, entry.type ?? 'string'), status: entry.status }];
    const { status, replacement } = entry;
    const target = keys.find((key) => key.name === replacement);
    if (target === undefined) throw new Error(`assertion failed: ${name} is an alias of unknown key ${replacement}`);
    return [{ ...bareKey(name, target.type), status, replacement }];
  });
  return [...inSchema, ...others];
}

function bareKey(name: string, type: ConfigKey['type']): ConfigKey {
  const path = name.split('.');
  const names = { path, name, variable: toEnvVariable(path), flag: toFlagName(path) };
  return { ...names, type, description: '', fallback: undefined, required: false, choices: [] };
}

export interface ResolvedLayers {
  /** The merged values, under their current names. */
  readonly layer: ConfigLayer;
  /** Names of the legacy keys that were set. */
  readonly used: ReadonlySet<string>;
  readonly warnings: readonly string[];
  readonly problems: readonly ConfigProblem[];
}

/** Merges layers and applies the legacy table. A later layer wins, whether it uses a key's old or current name. */
export function resolveLayers(layers: readonly ConfigLayer[], legacy: LegacyKeys): ResolvedLayers {
  const problems: ConfigProblem[] = [];
  const warnings: string[] = [];
  const given: ConfigLayer = new Map(layers.flatMap((layer) => [...layer]));
  const used = new Set([...given.keys()].filter((name) => Object.hasOwn(legacy, name)));
  for (const [name, { value, source }] of given) {
    const entry = legacy[name];
    if (entry === undefined) continue;
    if (entry.status === 'refused' && entry.harmless?.some((harmless) => harmless === value) !== true) {
      problems.push({ key: name, source, detail: entry.remedy });
      continue;
    }
    const warning = formatWarning(entry);
    if (warning !== undefined) warnings.push(`${name} (${source}) ${warning}`);
  }
  const layer: ConfigLayer = new Map(layers.flatMap((each) => [...renamed(each, legacy, problems)]));
  return { layer, used, warnings, problems };
}

/** Maps a layer to current key names. Reports a problem if a key's old and current names have different values. */
function renamed(layer: ConfigLayer, legacy: LegacyKeys, problems: ConfigProblem[]): ConfigLayer {
  const result: ConfigLayer = new Map();
  for (const [name, setting] of layer) {
    const entry = legacy[name];
    if (entry === undefined || entry.status === 'deprecated') result.set(name, setting);
    if (entry?.status !== 'aliased') continue;
    const current = layer.get(entry.replacement);
    if (current === undefined) result.set(entry.replacement, setting);
    else if (JSON.stringify(current.value) !== JSON.stringify(setting.value)) {
      const detail = `is the old name of ${entry.replacement}, which is set to a different value; remove ${name}`;
      problems.push({ key: name, source: setting.source, detail });
    }
  }
  return result;
}

function formatWarning(entry: LegacyKey): string | undefined {
  switch (entry.status) {
    case 'aliased':
      return `is deprecated; ${entry.advice ?? `use ${entry.replacement}`}`;
    case 'deprecated':
      return entry.advice === undefined ? undefined : `is deprecated; ${entry.advice}`;
    case 'ignored':
      return `is ignored: ${entry.reason}`;
    case 'refused':
      return 'is no longer needed; remove it';
  }
}
