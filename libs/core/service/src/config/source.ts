import { parseArgs } from 'node:util';
import { escapeUnprintable, isRecord } from '@xylem/base';
import { findStrayCharacter, removeByteOrderMarks } from '@xylem/base/yaml-characters';
import type { ConfigLayer } from './layer.ts';
import type { ConfigKey } from './key.ts';
import { findClosestName } from './problem.ts';
import type { ConfigProblem } from './problem.ts';
import { convertValue } from './values.ts';
import { readYamlDocument } from './yaml.ts';
import type { YamlDocument } from './yaml.ts';

export interface ConfigSourceResult {
  readonly layer: ConfigLayer;
  readonly problems: ConfigProblem[];
  /** An invisible character in the file. It is reported only if the file's settings are invalid. */
  readonly stray?: ConfigProblem;
}

/** Variables that Kubernetes injects for a Service named `xylem` or `xylem-*`. They are not reported as unknown. */
const SERVICE_LINK = /^XYLEM(?:_\w+)?_(?:SERVICE_(?:HOST|PORT(?:_\w+)?)|PORT(?:_\d+_(?:TCP|UDP)(?:_\w+)?)?)$/;
/** Variables that choose the images of the Compose files. A service may be started from a shell that exports them. */
const COMPOSE_IMAGE = /^XYLEM(?:_[A-Z]+)?_IMAGE$/;

/** Reads nested YAML. Reports unknown and duplicate keys as problems, with their line numbers. */
export function readYaml(text: string, file: string, keys: readonly ConfigKey[]): ConfigSourceResult {
  const reading: ConfigSourceResult = { layer: new Map(), problems: [] };
  const document = readYamlDocument(text);
  if (!document.ok) {
    for (const { position, message } of document.errors)
      reading.problems.push({ key: file, source: `${file}${position}`, detail: `is not valid YAML: ${message}` });
  } else if (isRecord(document.value)) walk(document.value, [], { reading, keys, file, document });
  else if (document.value !== null) {
    const detail = 'must be a YAML mapping, such as `domain: xylem.internal`';
    reading.problems.push({ key: file, source: `${file}:1`, detail });
  }
  const stray = document.ok ? findStrayCharacter(removeByteOrderMarks(text)) : undefined;
  if (stray === undefined) return reading;
  const source = `${file}:${stray.line}:${stray.column}`;
  return { ...reading, stray: { key: file, source, detail: `is not valid: ${stray.message}` } };
}

interface Walk {
  readonly reading: ConfigSourceResult;
  readonly keys: readonly ConfigKey[];
  readonly file: string;
  readonly document: Extract<YamlDocument, { ok: true }>;
}

function walk(mapping: object, parent: readonly string[], context: Walk): void {
  const { reading, keys, file, document } = context;
  for (const [label, value] of Object.entries(mapping)) {
    const path = [...parent, label];
    const name = path.join('.');
    // As in Docker Compose, top-level x- keys exist to hold anchors.
    if (name.startsWith('x-')) continue;
    const source = `${file}:${document.lineOf(path)}`;
    const key = keys.find((candidate) => candidate.name === name);
    if (key !== undefined) {
      const written = key.type === 'string' ? document.numberTextOf(path) : undefined;
      if (value !== null) setValue(reading, key, written ?? value, source);
    } else if (keys.some((candidate) => candidate.name.startsWith(`${name}.`))) {
      if (isRecord(value)) walk(value, path, context);
      else if (value !== null)
        reading.problems.push({
          key: name,
          source,
          detail: `must be a section with keys such as ${example(name, keys)}`,
        });
    } else {
      const names = keys.map((candidate) => candidate.name);
      reading.problems.push(unknownName(name, source, names));
    }
  }
}

function setValue({ layer, problems }: ConfigSourceResult, key: ConfigKey, value: unknown, source: string): void {
  const name = key.durationOf ?? key.name;
  const converted = convertValue(key, value);
  const earlier = layer.get(name);
  if ('problem' in converted) problems.push({ key: key.name, source, detail: converted.problem });
  else if (earlier !== undefined && JSON.stringify(earlier.value) !== JSON.stringify(converted.value))
    problems.push({ key: key.name, source, detail: `conflicts with ${earlier.source}; set only one of them` });
  else layer.set(name, { value: converted.value, source });
}

function example(prefix: string, keys: readonly ConfigKey[]): string {
  return keys.find((key) => key.name.startsWith(`${prefix}.`))?.name ?? prefix;
}

/** Reads `XYLEM_*` variables, except those in `reserved`. An empty variable counts as unset. */
export function readEnvironment(
  env: Readonly<Record<string, string | undefined>>,
  keys: readonly ConfigKey[],
  reserved: readonly string[],
): ConfigSourceResult {
  const reading: ConfigSourceResult = { layer: new Map(), problems: [] };
  for (const variable of Object.keys(env).toSorted()) {
    const text = env[variable] ?? '';
    if (!variable.startsWith('XYLEM_') || text.trim() === '' || reserved.includes(variable)) continue;
    const key = keys.find((candidate) => candidate.variable === variable);
    if (key !== undefined) {
      setValue(reading, key, text, variable);
    } else if (!SERVICE_LINK.test(variable) && !COMPOSE_IMAGE.test(variable)) {
      reading.problems.push(
        unknownName(
          variable,
          'environment',
          keys.map((candidate) => candidate.variable),
        ),
      );
    }
  }
  return reading;
}

export interface FlagsResult extends ConfigSourceResult {
  readonly config: string | undefined;
  readonly help: boolean;
  readonly version: boolean;
  readonly exitOnStdinEnd: boolean;
}

const BUILT_IN_FLAGS = ['config', 'help', 'version', 'exit-on-stdin-end'] as const;

/** Reads command-line flags. A repeated flag appends to a list; for other types, the last value wins. */
export function readFlags(argv: readonly string[], keys: readonly ConfigKey[]): FlagsResult {
  const layer: ConfigLayer = new Map();
  const problems: ConfigProblem[] = [];
  const switches = new Set<string>();
  const texts = new Map<string, string[]>();
  const booleans = new Set(['help', 'version', 'exit-on-stdin-end', ...keys.filter(isBoolean).map((key) => key.flag)]);
  const known = [...BUILT_IN_FLAGS, ...keys.map((key) => key.flag)];
  const { tokens } = parseArgs({
    args: [...argv],
    options: Object.fromEntries(
      known.map((flag) => [flag, { type: booleans.has(flag) ? 'boolean' : 'string', ...short(flag) }]),
    ),
    allowNegative: true,
    allowPositionals: true,
    strict: false,
    tokens: true,
  });
  let unknownAt = -2;
  for (const token of tokens) {
    if (token.kind === 'positional') {
      // The value that follows an unknown flag is not reported as a second error.
      if (token.index !== unknownAt + 1)
        problems.push({
          key: token.value,
          source: 'command line',
          detail: 'unexpected argument; values must follow a flag',
        });
      continue;
    }
    if (token.kind !== 'option') continue;
    const flag = `--${token.name}`;
    if (!known.includes(token.name)) {
      unknownAt = token.index;
      problems.push(
        unknownName(
          token.rawName,
          'command line',
          known.map((name) => `--${name}`),
        ),
      );
    } else if (booleans.has(token.name)) {
      switches.add(token.name);
      const negated = token.rawName.startsWith('--no-');
      texts.set(token.name, [token.value ?? (negated ? 'false' : 'true')]);
    } else if (token.value === undefined || (!token.inlineValue && token.value.startsWith('--'))) {
      problems.push({ key: flag, source: 'command line', detail: `needs a value: ${flag} VALUE` });
    } else {
      texts.set(token.name, [...(texts.get(token.name) ?? []), token.value]);
    }
  }
  for (const key of keys) {
    const given = texts.get(key.flag);
    if (given === undefined) continue;
    setValue({ layer, problems }, key, key.type === 'list' ? given.join(',') : given.at(-1), `--${key.flag}`);
  }
  return {
    layer,
    problems,
    config: texts.get('config')?.at(-1),
    help: switches.has('help'),
    version: switches.has('version'),
    exitOnStdinEnd: switches.has('exit-on-stdin-end'),
  };
}

function short(flag: string): { short?: string } {
  return flag === 'help' ? { short: 'h' } : flag === 'config' ? { short: 'c' } : {};
}

function isBoolean(key: ConfigKey): boolean {
  return key.type === 'boolean';
}

function unknownName(name: string, source: string, candidates: readonly string[]): ConfigProblem {
  const meant = findClosestName(name, candidates);
  const remedy = meant === undefined ? 'remove it' : `did you mean ${meant}?`;
  return { key: escapeUnprintable(name), source, detail: `unknown key; ${remedy}` };
}
