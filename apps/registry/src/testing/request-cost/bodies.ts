/** Generates the most expensive bodies that an operation's limits allow, from the fields of its request. */
import { findMethod } from '@xylem/grpc/json-transcoding';
import type { UnaryOperation } from '@xylem/operations/operation';

type Field = ReturnType<typeof findMethod>['input']['fields'][number];
export type Body = readonly [name: string, create: () => Buffer];

/** Room for what surrounds the repeated part. */
const ENVELOPE = 64;
const UNKNOWN_FIELD = 1_000;
const STRING_TYPE = 9;

/** Bodies that are expensive for any JSON parser. */
export function* listJsonBodies(maxBytes: number, maxValues: number): Generator<Body> {
  const count = Math.min(maxValues - ENVELOPE, Math.floor(maxBytes / 12));
  yield ['nested brackets', () => Buffer.alloc(maxBytes, '[').fill(']', maxBytes / 2)];
  yield ['empty objects', () => Buffer.from(`[${'{},'.repeat(maxBytes / 3 - 2)}{}]`)];
  yield ['unknown keys', () => Buffer.from(`{${Array.from({ length: count }, (_, i) => `"k${i}":0`).join()}}`)];
}

/** Fills each list and each string of the request in turn. */
export function* listFieldBodies(operation: UnaryOperation<never>, format: 'json' | 'protobuf'): Generator<Body> {
  const { maxBodyBytes, maxValues } = operation;
  const room = maxBodyBytes - ENVELOPE;
  const wrap = format === 'json' ? wrapJson : wrapProtobuf;
  if (format === 'protobuf') {
    const unknown = encodeField(UNKNOWN_FIELD, Buffer.alloc(0));
    yield ['unknown fields', () => repeat(unknown, room / unknown.length)];
  }
  for (const path of listPaths(findMethod(operation.path).input.fields, [])) {
    const field = path.at(-1);
    const name = path.map(({ jsonName }) => jsonName).join('.');
    if (field?.fieldKind === 'list') {
      const entry =
        format === 'json' ? Buffer.from(field.message ? '{},' : '"",') : encodeField(field.number, Buffer.alloc(0));
      const fill = (count: number): Buffer => {
        const entries = repeat(entry, Math.min(count, room / entry.length));
        if (format === 'protobuf') return wrapProtobuf(path.slice(0, -1), entries);
        return wrapJson(path, entries.subarray(0, -1));
      };
      yield [`${name} filled with empty entries`, () => fill(Infinity)];
      const valuesPerEntry = format === 'json' && field.message ? 2 : 1;
      yield [`${name} with the most entries`, () => fill((maxValues - ENVELOPE) / valuesPerEntry)];
    } else if (field?.proto.type === STRING_TYPE) {
      // One character outside Latin-1 doubles the memory of a string.
      const text = (): string => `€${'a'.repeat(room - ENVELOPE)}`;
      yield [`the longest ${name}`, () => wrap(path, Buffer.from(format === 'json' ? `"${text()}"` : text()))];
    }
  }
}

function* listPaths(fields: readonly Field[], parents: readonly Field[]): Generator<readonly Field[]> {
  for (const field of fields) {
    yield [...parents, field];
    if (field.message !== undefined && !parents.includes(field))
      yield* listPaths(field.message.fields, [...parents, field]);
  }
}

function repeat(bytes: Buffer, count: number): Buffer {
  return Buffer.alloc(Math.floor(count) * bytes.length, bytes);
}

function wrapJson(path: readonly Field[], value: Buffer): Buffer {
  const before = path.map(({ jsonName, fieldKind }) => `{"${jsonName}":${fieldKind === 'list' ? '[' : ''}`);
  const after = path.map(({ fieldKind }) => (fieldKind === 'list' ? ']}' : '}')).toReversed();
  return Buffer.concat([Buffer.from(before.join('')), value, Buffer.from(after.join(''))]);
}

function wrapProtobuf(path: readonly Field[], value: Buffer): Buffer {
  return path.reduceRight((inner, { number }) => encodeField(number, inner), value);
}

function encodeField(number: number, value: Buffer): Buffer {
  return Buffer.concat([Buffer.from([...encodeVarint(number * 8 + 2), ...encodeVarint(value.length)]), value]);
}

function encodeVarint(value: number): readonly number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...encodeVarint(Math.floor(value / 128))];
}

/** YAML that is expensive to parse, or to report on. */
export function listYamlTexts(length: number): Readonly<Record<string, string>> {
  const fill = (part: string): string => part.repeat((length - ENVELOPE) / part.length);
  const aliases = Array.from({ length: 9 }, (_, i) => `a${i + 1}: &a${i + 1} [${`*a${i},`.repeat(9)}]\n`);
  return {
    'nested brackets': fill('['),
    'nested lists': fill('- '),
    'closing brackets': fill(']'),
    commas: `[${fill(',')}]`,
    scalars: `admins: [${fill('a,')}]`,
    'empty lines': `a: b${fill('\n')}`,
    'invalid escapes': `a: "${fill(String.raw`\q`)}"`,
    documents: fill('--- a\n'),
    'duplicate keys': fill('a:\n'),
    aliases: `a0: &a0 [a]\n${aliases.join('')}`,
  };
}
