/** Converts between HTTP requests and protobuf messages, by the ProtoJSON mapping. */
import { isUtf8 } from 'node:buffer';
import { create, createFileRegistry, fromBinary, fromJson, toBinary, toJson } from '@bufbuild/protobuf';
import type { DescField, DescMessage, DescMethod, JsonObject, JsonValue, Registry } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import type { FileDescriptorProto } from '@bufbuild/protobuf/wkt';
import { errorMessage, findJsonExcess, isRecord, parseJson, toPrintableAscii } from '@xylem/base';
import { descriptors } from '@xylem/wire/reflection';
import { JsonApiError } from './errors.ts';
import { getJsonType } from './field-types.ts';
import { decodePageToken, encodePageToken } from './page-tokens.ts';
import { JSON_PAGE_SIZE } from './routes.ts';

/** The parts of an HTTP request that hold the fields of a message. */
export interface RequestFields {
  /** Percent-encoded values from the path. */
  readonly path: ReadonlyMap<string, string>;
  readonly query: URLSearchParams;
  /** Undefined if the route takes no body. */
  readonly body: Buffer | undefined;
}

const MAX_MESSAGE = 300;

let registry: Registry | undefined;

/** @param path `/package.Service/Method` */
export function findMethod(path: string): DescMethod {
  registry ??= loadRegistry();
  const [, service = '', name] = path.split('/');
  const method = registry.getService(service)?.methods.find((each) => each.name === name);
  if (method === undefined) throw new Error(`no descriptor for ${path}; run npm run generate`);
  return method;
}

function loadRegistry(): Registry {
  const files = new Map<string, FileDescriptorProto>();
  // Add each file after the files that it imports, as `createFileRegistry` requires.
  const add = (name: string): void => {
    if (files.has(name)) return;
    const file = fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptors.get(name) ?? '', 'base64'));
    for (const dependency of file.dependency) add(dependency);
    files.set(name, file);
  };
  for (const name of descriptors.keys()) add(name);
  return createFileRegistry(create(FileDescriptorSetSchema, { file: [...files.values()] }));
}

/** Throws a JsonApiError for input that is malformed, or that has a field which the message lacks. */
export function encodeRequest(
  { name: list, input: message }: DescMethod,
  { path, query, body }: RequestFields,
  maxValues?: number,
): Buffer {
  const sent = body === undefined ? {} : parseBody(body, maxValues);
  // Checked first, so that thousands of unknown fields are not copied.
  for (const name of Object.keys(sent)) requireField(message, name);
  const fields = new Map(Object.entries(sent));
  const [first] = query.keys();
  if (body !== undefined && first !== undefined)
    throw invalid(`unexpected query parameter ${JSON.stringify(first)}; send the fields in the body`);
  for (const name of new Set(query.keys())) fields.set(name, readParameter(message, name, query.getAll(name)));
  for (const [name, value] of path) {
    if (fields.has(name)) throw invalid(`${name} is part of the path; do not send it again`);
    fields.set(name, readParameter(message, name, [decodeSegment(value)]));
  }
  if (findField(message, 'pageSize') !== undefined) fields.set('pageSize', readPageSize(fields));
  const json = Object.fromEntries(fields);
  checkMessage(message, json, '');
  if (typeof json['pageToken'] === 'string') json['pageToken'] = decodePageToken(list, json['pageToken']);
  try {
    const { buffer, byteOffset, length } = toBinary(message, fromJson(message, json));
    return Buffer.from(buffer, byteOffset, length);
  } catch (error) {
    throw invalid(errorMessage(error).replaceAll(/\bxylem\.\w+\.v1\./g, ''));
  }
}

export function decodeResponse({ name: list, output: message }: DescMethod, bytes: Buffer): JsonValue {
  const json = toJson(message, fromBinary(message, bytes), { alwaysEmitImplicit: true });
  if (!isRecord(json) || typeof json['nextPageToken'] !== 'string') return json;
  return { ...json, nextPageToken: encodePageToken(list, json['nextPageToken']) };
}

function parseBody(body: Buffer, maxValues: number | undefined): JsonObject {
  if (body.length === 0) return {};
  const text = isUtf8(body) ? new TextDecoder().decode(body) : '';
  const excess = findJsonExcess(text, maxValues);
  if (excess !== undefined) throw invalid(`the body ${excess}`);
  const parsed = parseJson(text) as JsonValue | undefined;
  if (parsed === undefined) throw invalid('the body is not valid JSON in UTF-8');
  if (!isRecord(parsed)) throw invalid('the body must be a JSON object');
  return parsed;
}

function findField({ fields }: DescMessage, name: string): DescField | undefined {
  return fields.find(({ jsonName }) => jsonName === name);
}

/**
 * ProtoJSON also accepts null, other spellings of a name, and numbers as strings. The API accepts only what its OpenAPI
 * document describes, so that a mistake is reported instead of being read as a default.
 */
function checkMessage(message: DescMessage, json: JsonValue, where: string): void {
  if (!isRecord(json)) throw invalid(`${where.slice(0, -1)} must be an object`);
  for (const [name, value] of Object.entries(json)) {
    const field = requireField(message, name, where);
    if (field.fieldKind !== 'list') checkValue(field, value, where + name);
    else if (Array.isArray(value)) for (const item of value) checkValue(field, item, `an entry of ${where}${name}`);
    else throw invalid(`${where}${name} must be an array`);
  }
}

function checkValue(field: DescField, value: JsonValue, name: string): void {
  if (field.message !== undefined) return checkMessage(field.message, value, `${name}.`);
  const names = field.enum?.values.map((each) => each.name);
  if (names !== undefined && !names.some((each) => each === value))
    throw invalid(`${name} must be one of ${names.join(', ')}`);
  const type = getJsonType(field);
  const isWhole =
    Number.isSafeInteger(value) || (type === 'int64' && typeof value === 'string' && /^-?\d{1,19}$/.test(value));
  if (type === 'integer' || type === 'int64' ? !isWhole : typeof value !== type)
    throw invalid(`${name} must be a ${type.startsWith('int') ? 'whole number' : type}`);
}

function requireField(message: DescMessage, name: string, where = ''): DescField {
  const field = findField(message, name);
  if (field !== undefined) return field;
  const known = message.fields.map(({ jsonName }) => jsonName).join(', ') || 'none';
  throw invalid(`unknown field ${JSON.stringify(where + name)}; valid fields: ${known}`);
}

/** Converts the text of a path or query parameter to the type of its field. */
function readParameter(message: DescMessage, name: string, values: readonly string[]): JsonValue {
  const field = requireField(message, name);
  if (field.fieldKind === 'list') return [...values];
  const [value = '', ...others] = values;
  if (others.length > 0) throw invalid(`${name} is given more than once`);
  const type = getJsonType(field);
  if (type === 'boolean' && (value === 'true' || value === 'false')) return value === 'true';
  return type === 'integer' && /^-?\d{1,10}$/.test(value) ? Number(value) : value;
}

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid('the path is not percent-encoded UTF-8');
  }
}

/** Over gRPC a page size of 0 returns the whole list, for clients that predate paging. JSON lists are always paged. */
function readPageSize(fields: ReadonlyMap<string, JsonValue>): number {
  const { max } = JSON_PAGE_SIZE;
  const value = fields.has('pageSize') ? fields.get('pageSize') : JSON_PAGE_SIZE.default;
  const size = typeof value === 'number' ? value : 0;
  if (size < 1 || size > max) throw invalid(`pageSize must be a number from 1 to ${max}`);
  return size;
}

function invalid(message: string): JsonApiError {
  return new JsonApiError('invalid', toPrintableAscii(message, MAX_MESSAGE));
}
