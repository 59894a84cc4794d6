import { errorCode, isRecord, quote } from '@xylem/base';
import { describeAddressPath, parseHostPort } from '@xylem/net';
import { readTextFile, TextFileError } from '@xylem/platform/read-text';
import { expandHome } from '@xylem/platform/home';
import type { z } from 'zod';
import { helpText } from './help.ts';
import { bareKey, configKeys } from './key.ts';
import type { ConfigKey } from './key.ts';
import { mergeLayers } from '../migration/old-keys.ts';
import type { OldKeys } from '../migration/old-keys.ts';
import { formatProblems } from './problem.ts';
import type { ConfigProblem } from './problem.ts';
import { readEnvironment, readFlags, readYaml } from './source.ts';
import type { ConfigLayer } from './layer.ts';
import type { ConfigSourceResult } from './source.ts';
import { durationAliases } from './values.ts';

export interface ConfigSpec<Schema extends z.ZodType> {
  /** Command name used in messages, such as `xylem registry`. */
  readonly service: string;
  readonly version: string;
  /** One sentence for --help. */
  readonly summary: string;
  /** Nested `z.strictObject`s with a `.describe()` on every key. Flags, variables and --help are derived from it. */
  readonly schema: Schema;
  /** Whether the schema covers only some keys. Only those are checked; another process validates the rest. */
  readonly isPartial?: boolean;
  readonly oldKeys?: OldKeys;
  /** Returns defaults for unset keys that depend on which other keys are set. */
  readonly defaults?: (given: ConfigLayer) => Readonly<Record<string, unknown>>;
  /** Returns a warning for each setting that is valid but has no effect. */
  warnings?(config: z.output<Schema>): readonly string[];
}

export interface ConfigInput {
  /** Arguments without the interpreter and the script. */
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Reads a file or throws. By default, reads UTF-8 or UTF-16 from the file system. */
  readonly readFile?: (path: string) => string;
}

export type ConfigResult<Config> =
  | {
      readonly kind: 'loaded';
      readonly config: Config;
      /** Path of the configuration file, if one was given. */
      readonly file?: string | undefined;
      readonly exitOnStdinEnd: boolean;
      /** One line for each old key that was set, and for each setting or address path that is ignored. */
      readonly warnings?: readonly string[];
    }
  /** `--help` or `--version` was given. Print `text` to stdout and exit with status 0. */
  | { readonly kind: 'shown'; readonly text: string }
  /** The configuration is invalid. Print `text` to stderr and exit with status 2. */
  | { readonly kind: 'invalid'; readonly text: string; readonly problems: readonly ConfigProblem[] };

const CONFIG_VARIABLE = 'XYLEM_CONFIG';
/** Variables of the CLI that are not configuration keys. A service may be started from a shell that exports them. */
const CLI_VARIABLES = [
  'XYLEM_PROFILE',
  'XYLEM_ALLOW_PARTIAL',
  'XYLEM_EXPORT_PARTIAL',
  'XYLEM_NO_RESIDENT',
  'XYLEM_JOIN_TOKEN',
];
const CONFIG_FLAG = '--config';
/** Maximum size of a configuration file: several times the longest node list that an agent can offer. */
export const MAX_CONFIG_BYTES = 16 * 1_048_576;

/**
 * Loads the file named by `--config` (or XYLEM_CONFIG), then `XYLEM_*` variables, then flags; later sources override
 * earlier ones. Invalid input never throws: the result lists all problems together.
 */
export function loadConfig<Schema extends z.ZodType>(
  spec: ConfigSpec<Schema>,
  input: ConfigInput,
): ConfigResult<z.output<Schema>> {
  const keys = listConfigKeys(spec);
  const flags = readFlags(input.argv, keys);
  const current = keys.filter(({ isOld, durationOf }) => isOld !== true && durationOf === undefined);
  if (flags.help) return { kind: 'shown', text: helpText(spec, current) };
  if (flags.version) return { kind: 'shown', text: `${spec.service} ${spec.version}\n` };
  const environment = readEnvironment(input.env, keys, [CONFIG_VARIABLE, ...CLI_VARIABLES]);
  const given = flags.config ?? input.env[CONFIG_VARIABLE] ?? '';
  const path = given === '' ? undefined : expandHome(given);
  const file = readFile(path, input.readFile ?? readText, keys);

  const merged = mergeLayers([file.layer, environment.layer, flags.layer], spec.oldKeys ?? {});
  const { layer } = merged;
  for (const [name, value] of Object.entries(spec.defaults?.(layer) ?? {})) {
    if (!layer.has(name)) layer.set(name, { value, source: 'default' });
  }
  const parsed = spec.schema.safeParse(nest(layer, keys));
  const problems = [...file.problems, ...environment.problems, ...flags.problems, ...merged.problems];
  if (!parsed.success) {
    // If the file could not be read, reporting each of its keys as missing would bury the real error.
    const unread = problems.some(({ key }) => key === path || key === CONFIG_FLAG);
    const found = parsed.error.issues.flatMap((issue) => fromIssue(issue, layer, keys));
    problems.push(...found.filter(({ source }) => !unread || source !== ''));
  }
  if (parsed.success && (problems.length === 0 || spec.isPartial === true)) {
    const warnings = [
      ...merged.warnings,
      ...describeIgnoredPaths(layer, parsed.data),
      ...(spec.warnings?.(parsed.data) ?? []),
    ];
    const extras = { ...(path && { file: path }), ...(warnings.length > 0 && { warnings }) };
    return { kind: 'loaded', config: parsed.data, ...extras, exitOnStdinEnd: flags.exitOnStdinEnd };
  }
  if (file.stray !== undefined && problems.some(({ source }) => source === '' || source.startsWith(`${path}:`)))
    problems.unshift(file.stray);
  return { kind: 'invalid', text: formatProblems(spec.service, problems), problems };
}

/** Returns every key that a configuration accepts, current and old, with its environment variable and flag. */
export function listConfigKeys({
  schema,
  oldKeys = {},
}: Pick<ConfigSpec<z.ZodType>, 'schema' | 'oldKeys'>): readonly ConfigKey[] {
  const byName = new Map(configKeys(schema).map((key) => [key.name, key]));
  for (const [name, { type = 'string' }] of Object.entries(oldKeys))
    byName.set(name, { ...(byName.get(name) ?? bareKey(name, type)), isOld: true });
  const keys = [...byName.values()];
  return [...keys, ...durationAliases(keys)];
}

/**
 * Returns a warning for each address that was given as a URL with a path. A path is not an error, because earlier
 * releases accepted such URLs.
 */
function describeIgnoredPaths(layer: ConfigLayer, config: unknown): readonly string[] {
  return [...layer].flatMap(([name, { value, source }]) => {
    const results = [valueAt(config, name.split('.'))].flat();
    return [value].flat().flatMap((given, index) => {
      const result = results[index];
      const isAddress = typeof given === 'string' && typeof result === 'string' && parseHostPort(result) !== undefined;
      return (isAddress ? [given] : listAddressFields(given))
        .flatMap((text) => describeAddressPath(text) ?? [])
        .map((problem) => `${name} (${source}) ${problem}`);
    });
  });
}

/** Returns the `address` field of a list entry, such as a database or node, and of each item in its `ports`. */
function listAddressFields(entry: unknown): readonly string[] {
  return [entry, valueAt(entry, ['ports'])]
    .flat()
    .map((each) => valueAt(each, ['address']))
    .filter((text) => typeof text === 'string');
}

function readText(path: string): string {
  return readTextFile(path, MAX_CONFIG_BYTES);
}

function readFile(
  path: string | undefined,
  read: (path: string) => string,
  keys: readonly ConfigKey[],
): ConfigSourceResult {
  if (path === undefined) return { layer: new Map(), problems: [] };
  let text: string;
  try {
    text = read(path);
  } catch (error) {
    const code = errorCode(error);
    if (error instanceof TextFileError && code !== 'ENOENT' && code !== 'EACCES') {
      const detail = `cannot be read: ${error.reason}`;
      return { layer: new Map(), problems: [{ key: path, source: CONFIG_FLAG, detail }] };
    }
    const why =
      code === 'ENOENT' ? 'does not exist' : code === 'EACCES' ? 'cannot be read by this user' : 'cannot be read';
    return { layer: new Map(), problems: [{ key: path, source: CONFIG_FLAG, detail: `${why}; check the path` }] };
  }
  return readYaml(text, path, keys);
}

/**
 * Builds nested objects from dotted keys. A section that has required keys is always created, so that validation
 * reports each missing key individually.
 */
function nest(layer: ConfigLayer, keys: readonly ConfigKey[]): unknown {
  const root: Record<string, unknown> = {};
  for (const key of keys) {
    const entry = layer.get(key.name);
    if (entry === undefined && !key.required) continue;
    let section = root;
    for (const part of key.path.slice(0, -1)) section = subsection(section, part);
    if (entry !== undefined) section[key.path.at(-1) ?? ''] = entry.value;
  }
  return root;
}

function subsection(section: Record<string, unknown>, part: string): Record<string, unknown> {
  const known = section[part];
  if (isRecord(known)) return known;
  const made: Record<string, unknown> = {};
  section[part] = made;
  return made;
}

/** Number of keys to suggest when a whole section is missing. */
const MAX_SUGGESTED_KEYS = 2;

function fromIssue(issue: z.core.$ZodIssue, layer: ConfigLayer, keys: readonly ConfigKey[]): ConfigProblem[] {
  const path = issue.path.map(String);
  const key = keys.find((candidate) => candidate.path.every((part, index) => part === path[index]));
  const name = pathName(issue.path);
  const source = key === undefined ? '' : (layer.get(key.name)?.source ?? '');
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((unknown) => ({
      key: `${name}.${unknown}`,
      source,
      detail: 'unknown key; check its spelling or remove it',
    }));
  }
  const value = key === undefined ? undefined : valueAt(layer.get(key.name)?.value, issue.path.slice(key.path.length));
  if (value === undefined && issue.code !== 'custom') return [{ key: name, source, detail: missing(key, name, keys) }];
  return [{ key: name, source, detail: describeIssue(issue, value) }];
}

function missing(key: ConfigKey | undefined, name: string, keys: readonly ConfigKey[]): string {
  if (key === undefined || key.name !== name) {
    const below = keys.filter((candidate) => candidate.name.startsWith(`${name}.`)).slice(0, MAX_SUGGESTED_KEYS);
    return below.length === 0 ? 'is missing' : `is missing; set ${below.map((candidate) => candidate.name).join(', ')}`;
  }
  return `is missing; set ${key.name} in the file, ${key.variable} or --${key.flag}`;
}

function describeIssue(issue: z.core.$ZodIssue, value: unknown): string {
  switch (issue.code) {
    case 'invalid_type':
      return `must be ${article(issue.expected)}, not ${quoted(value)}`;
    case 'invalid_value':
      return `must be ${issue.values.length === 1 ? '' : 'one of '}${issue.values.map(String).join(', ')}, not ${quoted(value)}`;
    case 'too_small':
      return `must be at least ${issue.minimum}${unitSuffix(issue.origin)}, not ${quoted(value)}`;
    case 'too_big':
      return `must be at most ${issue.maximum}${unitSuffix(issue.origin)}, not ${quoted(value)}`;
    case 'invalid_union': {
      // zod lists the allowed values only in its message, where a default appears as 'undefined'.
      const known = [...issue.message.matchAll(/'([^']+)'/g)].map(([, option = '']) => option);
      const options = known.filter((option) => option !== 'undefined').join(', ');
      return options === '' ? issue.message : `must be one of ${options}, not ${quoted(value)}`;
    }
    default:
      return issue.message;
  }
}

function unitSuffix(origin: string): string {
  return origin === 'array' ? ' entries' : origin === 'string' ? ' characters' : '';
}

function article(expected: string): string {
  const word =
    expected === 'array' ? 'list' : expected === 'int' ? 'whole number' : expected === 'object' ? 'mapping' : expected;
  return `a ${word}`;
}

/** Formats a path, for example as `nodes[0].ports[1].port`. */
function pathName(path: readonly PropertyKey[]): string {
  return path
    .map((part, index) => (typeof part === 'number' ? `[${part}]` : `${index === 0 ? '' : '.'}${String(part)}`))
    .join('');
}

function valueAt(value: unknown, path: readonly PropertyKey[]): unknown {
  let current = value;
  for (const part of path) {
    if (Array.isArray(current) && typeof part === 'number') current = current[part];
    else if (isRecord(current) && typeof part === 'string') current = current[part];
    else return undefined;
  }
  return current;
}

/** Formats a value for a message, truncating long values and redacting PEM data pasted in place of a path. */
function quoted(value: unknown): string {
  return JSON.stringify(value)?.includes('-----BEGIN') ? '[redacted]' : quote(value);
}
