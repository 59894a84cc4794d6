/** Converts between HTTP requests and protobuf messages, by the ProtoJSON mapping. */
import {
  ScalarType,
  createFileRegistry,
  createRegistry,
  fromBinary,
  fromJson,
  toBinary,
  toJson,
} from '@bufbuild/protobuf';
import type { DescField, DescMessage, DescMethod, JsonObject, JsonValue, Registry } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import type { FileDescriptorProto } from '@bufbuild/protobuf/wkt';
import { errorMessage, toPrintableAscii } from '@xylem/base';
import { descriptors } from '@xylem/wire/reflection';
import { JsonApiError } from './errors.ts';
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
  registry ??= createRegistry(...[...descriptors.keys()].map((name) => createFileRegistry(loadFile(name), loadFile)));
  const [, service = '', name] = path.split('/');
  const method = registry.getService(service)?.methods.find((each) => each.name === name);
  if (method === undefined) throw new Error(`no descriptor for ${path}; run npm run generate`);
  return method;
}

function loadFile(name: string): FileDescriptorProto {
  return fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptors.get(name) ?? '', 'base64'));
}

/** Throws a JsonApiError for input that is malformed, or that has a field which the message lacks. */
export function encodeRequest(message: DescMessage, { path, query, body }: RequestFields): Buffer {
  const fields = new Map(Object.entries(body === undefined ? {} : parseBody(body)));
  const [first] = query.keys();
  if (body !== undefined && first !== undefined)
    throw invalid(`unexpected query parameter ${JSON.stringify(first)}; send the fields in the body`);
  for (const name of new Set(query.keys())) fields.set(name, readParameter(message, name, query.getAll(name)));
  for (const [name, value] of path) {
    if (fields.has(name)) throw invalid(`${name} is part of the path; do not send it again`);
    fields.set(name, readParameter(message, name, [decodeSegment(value)]));
  }
  if (findField(message, 'pageSize') !== undefined) fields.set('pageSize', readPageSize(fields));
  try {
    return Buffer.from(toBinary(message, fromJson(message, Object.fromEntries(fields))));
  } catch (error) {
    throw invalid(errorMessage(error).replaceAll(/\bxylem\.\w+\.v1\./g, ''));
  }
}

export function decodeResponse(message: DescMessage, bytes: Buffer): JsonValue {
  return toJson(message, fromBinary(message, bytes), { alwaysEmitImplicit: true });
}

function parseBody(body: Buffer): JsonObject {
  if (body.length === 0) return {};
  let parsed: JsonValue;
  try {
    parsed = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(body)) as JsonValue;
  } catch {
    // The parser's message quotes the input, which may contain a password.
    throw invalid('the body is not valid JSON in UTF-8');
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed))
    throw invalid('the body must be a JSON object');
  return parsed;
}

function findField({ fields }: DescMessage, name: string): DescField | undefined {
  return fields.find(({ jsonName }) => jsonName === name);
}

/** ProtoJSON accepts numbers and enumerations as strings, so only booleans need converting. */
function readParameter(message: DescMessage, name: string, values: readonly string[]): JsonValue {
  const field = findField(message, name);
  if (field === undefined) {
    const known = message.fields.map(({ jsonName }) => jsonName).join(', ') || 'none';
    throw invalid(`unknown parameter ${JSON.stringify(name)}; valid parameters: ${known}`);
  }
  if (field.fieldKind === 'list') return [...values];
  const [value = '', ...others] = values;
  if (others.length > 0) throw invalid(`parameter ${name} is given more than once`);
  if (field.scalar !== ScalarType.BOOL) return value;
  if (value !== 'true' && value !== 'false') throw invalid(`parameter ${name} must be true or false`);
  return value === 'true';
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
  const { usual, max } = JSON_PAGE_SIZE;
  const value = fields.get('pageSize') ?? usual;
  const size = typeof value === 'number' || (typeof value === 'string' && /^\d+$/.test(value)) ? Number(value) : 0;
  if (size < 1 || size > max) throw invalid(`pageSize must be a number from 1 to ${max}`);
  return size;
}

function invalid(message: string): JsonApiError {
  return new JsonApiError('invalid', toPrintableAscii(message, MAX_MESSAGE));
}
