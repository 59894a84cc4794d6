/** Edits a gzip stream (RFC 1952). Unlike zlib, browsers accept a missing or wrong trailer, and bytes after it. */
import { pipeline } from 'node:stream';
import { finished } from 'node:stream/promises';
import { constants, createGzip, createInflateRaw } from 'node:zlib';

type Chunks = AsyncIterable<Buffer>;

const MAGIC = Buffer.from([0x1f, 0x8b, 8]);
const FLAG = { checksum: 2, extra: 4, name: 8, comment: 16 };
const FIXED_HEADER_BYTES = 10;
const MAX_HEADER_BYTES = 4_096;

/** A body that does not start with a gzip header passes unchanged. */
export async function* editGzip(body: Chunks, edit: (plain: Chunks) => Chunks): AsyncGenerator<Buffer> {
  const source = body[Symbol.asyncIterator]();
  let start = Buffer.alloc(0);
  while (measureHeader(start) === undefined && start.length < MAX_HEADER_BYTES) {
    const next = await source.next();
    if (next.done === true) break;
    start = Buffer.concat([start, next.value]);
  }
  const headerBytes = measureHeader(start) ?? 0;
  async function* readRest(): AsyncGenerator<Buffer> {
    try {
      if (start.length > headerBytes) yield start.subarray(headerBytes);
      yield* { [Symbol.asyncIterator]: () => source };
    } finally {
      await source.return?.();
    }
  }
  // The pipeline callbacks can ignore errors: a failure destroys the last stream, and its consumer reports the error.
  yield* headerBytes === 0
    ? readRest()
    : pipeline(edit(inflate(readRest())), createGzip({ flush: constants.Z_SYNC_FLUSH }), () => undefined);
}

async function* inflate(deflated: Chunks): AsyncGenerator<Buffer> {
  const stream = pipeline(deflated, createInflateRaw({ finishFlush: constants.Z_SYNC_FLUSH }), () => undefined);
  try {
    yield* stream.iterator({ destroyOnReturn: false });
    // Read the body to its end, so that the connection to the app can be reused.
    await finished(stream);
  } finally {
    stream.destroy();
  }
}

/** Returns the length of the gzip header, 0 if there is none, or undefined if more bytes are needed. */
function measureHeader(bytes: Buffer): number | undefined {
  if (bytes.length < FIXED_HEADER_BYTES + 2) return undefined;
  if (!bytes.subarray(0, MAGIC.length).equals(MAGIC)) return 0;
  const has = (flag: number): boolean => (bytes.readUInt8(MAGIC.length) & flag) !== 0;
  let length = FIXED_HEADER_BYTES + (has(FLAG.extra) ? 2 + bytes.readUInt16LE(FIXED_HEADER_BYTES) : 0);
  for (const flag of [FLAG.name, FLAG.comment]) if (has(flag)) length = bytes.indexOf(0, length) + 1 || Infinity;
  if (has(FLAG.checksum)) length += 2;
  return length <= bytes.length ? length : undefined;
}
