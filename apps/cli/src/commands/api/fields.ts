/** Builds the request of `xylem api` from its arguments. */
import { parseJson } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import type { ApiRequest } from './json-api.ts';

export interface FieldFlags {
  readonly rawField?: readonly string[];
  readonly field?: readonly string[];
  readonly input?: string;
}

const METHODS = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'];
const MAX_INPUT_BYTES = 16 * 1024 * 1024;

/** @param args A path, or a method and a path. Throws a CommandError for invalid arguments. */
export function buildApiRequest(args: readonly string[], flags: FieldFlags): ApiRequest {
  const fields = [
    ...(flags.rawField ?? []).map(splitField),
    ...(flags.field ?? []).map(splitField).map(([key, text]) => [key, readTypedValue(text)] as const),
  ];
  const implied = fields.length > 0 || flags.input !== undefined ? 'POST' : 'GET';
  const [written = '', path = ''] = args.length === 1 ? [implied, ...args] : args;
  const method = written.toUpperCase();
  if (!METHODS.includes(method)) throw usage(`unknown method ${JSON.stringify(written)}; use ${METHODS.join(', ')}`);
  if (!/^\/?v1\//.test(path)) throw usage(`invalid path ${JSON.stringify(path)}; write it as in /v1/users`);
  const url = new URL(path, 'https://api.invalid');
  const hasBody = method !== 'GET' && method !== 'DELETE';
  if (flags.input !== undefined && (!hasBody || fields.length > 0))
    throw usage('--input sends a whole body; use it with POST, PUT or PATCH, and without fields');
  if (!hasBody) for (const [key, value] of fields) url.searchParams.append(key.replace(/\[\]$/, ''), String(value));
  const built = hasBody && fields.length > 0 ? JSON.stringify(buildBody(fields)) : '';
  const body = flags.input === undefined ? built : readContent(flags.input);
  return { method, url: url.pathname + url.search, body };
}

/** Suggests `-F` if the error mentions a `-f` field whose value looks like a boolean or a number. */
export function suggestTypedField({ rawField = [] }: FieldFlags, error: string): string {
  const words = new Set(error.split(/\W+/));
  const [key] =
    rawField
      .map(splitField)
      .find(([name, text]) => words.has(name.replace(/\[\]$/, '')) && parseScalar(text) !== text) ?? [];
  return key === undefined ? '' : `; -f sends ${key} as a string, so use -F for a boolean or number`;
}

/** The error does not quote the argument, which may be a secret. */
function splitField(argument: string): readonly [key: string, text: string] {
  const [, key, text = ''] = /^(\w+(?:\[\])?)=(.*)$/s.exec(argument) ?? [];
  if (key === undefined) throw usage('write a field as name=value or name[]=value; for nested objects, use --input');
  return [key, text];
}

function readTypedValue(text: string): string | number | boolean {
  if (text.startsWith('@')) return readContent(text.slice(1)).replace(/^(.*)\r?\n$/, '$1');
  return parseScalar(text);
}

function parseScalar(text: string): string | number | boolean {
  const value = parseJson(text);
  return typeof value === 'boolean' || (typeof value === 'number' && Number.isSafeInteger(value)) ? value : text;
}

function buildBody(fields: readonly (readonly [string, unknown])[]): object {
  const entries = [...Map.groupBy(fields, ([key]) => key.replace(/\[\]$/, ''))].map(([name, given]) => {
    if (given.every(([key]) => key.endsWith('[]'))) return [name, given.map(([, value]) => value)] as const;
    if (given.length > 1) throw usage(`field ${name} is given more than once; for a list, write ${name}[]=value`);
    return [name, given[0]?.[1]] as const;
  });
  return Object.fromEntries(entries);
}

function usage(message: string): CommandError {
  return new CommandError(STATUS.usage, message);
}

function readContent(file: string): string {
  const text = readInputFile(file, MAX_INPUT_BYTES);
  if (text.trim() !== '') return text;
  throw usage(
    `${file === '-' ? 'standard input' : file} is empty; check the command that produced it; to send an empty field, write -f NAME=`,
  );
}
