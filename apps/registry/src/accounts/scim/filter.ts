/**
 * Evaluates filters (RFC 7644, section 3.4.2.2). The parser library's evaluator is not used, because it ignores the
 * schema and its case rules.
 */
import { isRecord, parseJson, quote } from '@xylem/base';
import { parse } from 'scim2-parse-filter';
import type { Compare, Filter } from 'scim2-parse-filter';
import * as z from 'zod';
import { ScimError } from './error.ts';
import { findAttribute } from './schemas.ts';
import type { Attribute } from './schemas.ts';

export type Attributes = Record<string, unknown>;
export type Predicate = (value: Attributes) => boolean;

const MAX_FILTER_CHARACTERS = 1_024;
const STRING = /"(?:[^"\\]|\\.)*"/gs;
/** Matches an account name with an unescaped backslash that happens to form a JSON escape, such as `"CORP\tom"`. */
const UNESCAPED_ACCOUNT = /^"[\w.-]+\\[bfnrt][^\\]*"$/;
const dateTime = z.iso.datetime({ offset: true });

/** Throws a ScimError. */
export function parseFilter(text: string): Filter {
  const strings: string[] = [];
  // The parser does not decode JSON escapes, so replace each string literal with an index before parsing.
  const toIndex = (string: string): string => `"${strings.push(string) - 1}"`;
  try {
    if (text.length <= MAX_FILTER_CHARACTERS) return decodeStrings(parse(text.replaceAll(STRING, toIndex)), strings);
  } catch {
    // Fall through to a generic error, because the parser's messages refer to its internal tokens.
  }
  throw new ScimError('invalidFilter', `invalid filter ${quote(text)}; write one such as: userName eq "alice"`);
}

/** Replaces each index with its decoded string. A backslash that the client has not escaped is taken literally. */
function decodeStrings(filter: Filter, strings: readonly string[]): Filter {
  if (filter.op === 'not') return { ...filter, filter: decodeStrings(filter.filter, strings) };
  if (filter.op === '[]') return { ...filter, valFilter: decodeStrings(filter.valFilter, strings) };
  if ('filters' in filter) return { ...filter, filters: filter.filters.map((part) => decodeStrings(part, strings)) };
  if (!('compValue' in filter) || typeof filter.compValue !== 'string') return filter;
  const string = strings[Number(filter.compValue)] ?? '';
  const verbatim = { ...filter, compValue: string.slice(1, -1).replaceAll('\\"', '"') };
  const compValue = parseJson(string);
  if (typeof compValue !== 'string') return verbatim;
  const decoded = { ...filter, compValue };
  return filter.op === 'eq' && UNESCAPED_ACCOUNT.test(string) ? { op: 'or', filters: [decoded, verbatim] } : decoded;
}

/** Throws a ScimError if the filter names an unknown attribute, so that a mistake never looks like an empty result. */
export function compileFilter(filter: Filter, attributes: readonly Attribute[]): Predicate {
  if (filter.op === 'not') {
    const inner = compileFilter(filter.filter, attributes);
    return (value) => !inner(value);
  }
  if ('filters' in filter) {
    const parts = filter.filters.map((part) => compileFilter(part, attributes));
    return (value) => (filter.op === 'and' ? parts.every((part) => part(value)) : parts.some((part) => part(value)));
  }
  const [name = '', ...rest] = filter.attrPath.slice(filter.attrPath.lastIndexOf(':') + 1).split('.');
  const attribute = findAttribute(attributes, name);
  if (attribute === undefined || (attribute.subAttributes === undefined && (rest.length > 0 || filter.op === '[]')))
    throw new ScimError('invalidFilter', `cannot filter by the attribute ${quote(filter.attrPath)}; see /Schemas`);
  const read = (value: Attributes): unknown[] => [value[attribute.name] ?? []].flat();
  if (filter.op === 'pr' && rest.length === 0) return (value) => read(value).some((each) => each !== '');
  if (attribute.subAttributes !== undefined) {
    // Entra ID asks for `members eq "<id>"`, which compares the sub-attribute `value`.
    const inner = filter.op === '[]' ? filter.valFilter : { ...filter, attrPath: rest.join('.') || 'value' };
    const matches = compileFilter(inner, attribute.subAttributes);
    return (value) => read(value).filter(isRecord).some(matches);
  }
  if (!('compValue' in filter)) return () => false;
  const comparison = attribute.type === 'dateTime' ? normalizeTime(filter) : filter;
  return (value) => compare(comparison, attribute, read(value)[0]);
}

/** Converts the filter's time to the UTC ISO format that resources use, so that times can be compared as strings. */
function normalizeTime(filter: Compare): Compare {
  const { op, compValue } = filter;
  if (compValue === null || op === 'co' || op === 'sw' || op === 'ew') return filter;
  // A time without an offset is taken as UTC.
  const time = dateTime.safeParse(compValue).data ?? dateTime.safeParse(`${compValue}Z`).data;
  if (time !== undefined) return { ...filter, compValue: new Date(time).toISOString() };
  throw new ScimError('invalidFilter', `invalid time ${quote(compValue)}; write one such as "2030-01-31T18:00:00Z"`);
}

function compare({ op, compValue }: Compare, { caseExact }: Attribute, actual: unknown): boolean {
  if (typeof actual !== 'string' && typeof actual !== 'boolean') return op === (compValue === null ? 'eq' : 'ne');
  const fold = (value: Compare['compValue']): string => (caseExact ? String(value) : String(value).toLowerCase());
  const [left, right] = [fold(actual), fold(compValue)];
  return {
    eq: left === right,
    ne: left !== right,
    co: left.includes(right),
    sw: left.startsWith(right),
    ew: left.endsWith(right),
    gt: left > right,
    ge: left >= right,
    lt: left < right,
    le: left <= right,
  }[op];
}
