import { foldCase, parseDuration } from '@xylem/base';
import { expandHome } from '@xylem/platform/home';
import { toFlagName, toEnvVariable } from './key.ts';
import type { ConfigKey } from './key.ts';
import { readYamlDocument } from './yaml.ts';

const MILLISECONDS = /[a-z]Ms$/;
const PATH_KEY = /(?:dir|file|\.ca|\.cert|\.key)$/i;
const BOOLEANS = new Map([
  ...['true', 'yes', 'on', '1'].map((word) => [word, true] as const),
  ...['false', 'no', 'off', '0'].map((word) => [word, false] as const),
]);

/** Reports whether a key holds a duration in milliseconds, judging by its `Ms` suffix. */
export function isMilliseconds(key: ConfigKey): boolean {
  return key.type === 'number' && MILLISECONDS.test(key.name);
}

/** For each key such as `drain.deadlineMs`, returns an alias such as `drain.deadline`, whose value needs a unit. */
export function durationAliases(keys: readonly ConfigKey[]): readonly ConfigKey[] {
  return keys
    .filter((key) => key.isOld !== true && isMilliseconds(key))
    .map((key): ConfigKey => {
      const name = key.name.slice(0, -'Ms'.length);
      const path = name.split('.');
      const names = { path, name, variable: toEnvVariable(path), flag: toFlagName(path) };
      return { ...key, ...names, required: false, durationOf: key.name };
    })
    .filter((alias) => !keys.some(({ name }) => name === alias.name));
}

export type ConversionResult = { readonly value: unknown } | { readonly problem: string };

/**
 * Converts a value from a file, variable or flag to the type of its key, so that all three sources accept the same
 * forms. Most values that cannot be converted are returned unchanged, and schema validation then reports them.
 */
export function convertValue(key: ConfigKey, value: unknown): ConversionResult {
  if (key.durationOf !== undefined || isMilliseconds(key)) return convertDuration(key, value);
  if (key.type === 'boolean' && typeof value === 'number') return convertValue(key, String(value));
  if (typeof value !== 'string') return { value };
  switch (key.type) {
    case 'number':
      return { value: parseNumber(value) ?? value };
    case 'boolean':
      return { value: BOOLEANS.get(foldCase(value.trim())) ?? value };
    case 'list':
      return { value: value.split(',').flatMap((item) => item.trim() || []) };
    case 'structure': {
      const document = readYamlDocument(value);
      return document.ok ? { value: document.value } : { problem: `is not valid YAML: ${document.errors[0]?.message}` };
    }
    case 'string':
      return convertString(key, value);
  }
}

function convertString(key: ConfigKey, text: string): ConversionResult {
  if (!PATH_KEY.test(key.name)) return { value: key.choices.find((choice) => choice === foldCase(text)) ?? text };
  return { value: expandHome(text) };
}

function convertDuration(key: ConfigKey, value: unknown): ConversionResult {
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  const ms = parseDuration(text) ?? (key.durationOf === undefined ? parseNumber(text) : undefined);
  if (ms !== undefined) return { value: ms };
  const forms = key.durationOf === undefined ? 'milliseconds, or a number with a unit' : 'a number with a unit';
  return { problem: `invalid duration ${JSON.stringify(text.slice(0, 40))}; write ${forms}, such as 30s, 15m or 12h` };
}

function parseNumber(text: string): number | undefined {
  return /^-?\d+(?:_\d{3})*(?:\.\d+)?(?:e\+?\d+)?$/i.test(text.trim()) ? Number(text.replaceAll('_', '')) : undefined;
}
