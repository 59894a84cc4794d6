/**
 * What a root proxy needs to know about a finished recording file. The summaries of all files are cached in one file,
 * because opening tens of thousands of recordings takes too long for a restart.
 */
import { createReadStream } from 'node:fs';
import { mkdir, open, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { parseJson } from '@xylem/base';
import * as z from 'zod';
import { endsRecording } from '../../index.ts';

/** Number of bytes read from each end of a file. Enough for the header line, and for the last segment's trailer. */
const MAX_LINE_BYTES = 8_192;
/** The cache is read and written line by line, so this bounds the time for which it blocks the event loop. */
const SUMMARIES_PER_LINE = 1_000;

const shellSchema = z.object({
  user: z.string(),
  userId: z.string().optional(),
  partOf: z.string().optional(),
  site: z.string().optional(),
  isDatabase: z.boolean().optional(),
  isEncrypted: z.boolean().optional(),
  login: z.string(),
  address: z.string(),
});

/** The asciicast v2 header. Players ignore unknown fields. */
const headerSchema = z.object({ version: z.literal(2), timestamp: z.number(), xylem: shellSchema });

const summarySchema = z.object({
  id: z.string(),
  shell: shellSchema,
  startedAtMs: z.number(),
  /** A cached summary is valid while the file has this size and modification time. */
  bytes: z.number(),
  modifiedAtMs: z.number(),
  hasEnd: z.boolean(),
  isIndexed: z.boolean().optional(),
  /** The location of the bucket that has a complete copy. */
  uploadedTo: z.string().optional(),
});
const lineSchema = z.array(summarySchema);

export type FileSummary = z.output<typeof summarySchema>;

/**
 * Returns `cached` if the file is unchanged, and otherwise reads the file. Returns `lost` if it has no header, and
 * undefined if it cannot be read or is another program's.
 */
export async function summarizeFile(
  id: string,
  path: string,
  cached?: FileSummary,
): Promise<FileSummary | 'lost' | undefined> {
  try {
    const { size: bytes, mtimeMs } = await stat(path);
    const modifiedAtMs = Math.floor(mtimeMs);
    if (cached?.bytes === bytes && cached.modifiedAtMs === modifiedAtMs) return cached;
    const [head, tail] = await readEnds(path, bytes);
    const [line = ''] = head.toString('utf8').split('\n', 1);
    const fields = parseJson(line);
    if (fields === undefined) return 'lost';
    const { timestamp, xylem: shell } = headerSchema.parse(fields);
    return { id, shell, startedAtMs: timestamp * 1_000, bytes, modifiedAtMs, hasEnd: endsRecording(tail) };
  } catch {
    return undefined;
  }
}

async function readEnds(path: string, bytes: number): Promise<readonly [head: Buffer, tail: Buffer]> {
  const length = Math.min(bytes, MAX_LINE_BYTES);
  await using file = await open(path);
  const read = async (position: number): Promise<Buffer> => {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, position);
    return buffer.subarray(0, bytesRead);
  };
  const head = await read(0);
  return [head, bytes > length ? await read(bytes - length) : head];
}

/** Returns the cached summaries by ID, without those that are damaged. Never rejects. */
export async function loadSummaries(path: string): Promise<ReadonlyMap<string, FileSummary>> {
  const summaries = new Map<string, FileSummary>();
  try {
    for await (const line of createInterface({ input: createReadStream(path) }))
      for (const summary of lineSchema.safeParse(parseJson(line)).data ?? []) summaries.set(summary.id, summary);
  } catch {
    // The missing summaries are read from the recordings.
  }
  return summaries;
}

/** Replaces the cache. Never rejects, because a missing or outdated cache only slows the next start down. */
export async function saveSummaries(path: string, summaries: readonly FileSummary[]): Promise<void> {
  function* formatLines(): Generator<string> {
    for (let first = 0; first < summaries.length; first += SUMMARIES_PER_LINE)
      yield `${JSON.stringify(summaries.slice(first, first + SUMMARIES_PER_LINE))}\n`;
  }
  const draft = `${path}.new`;
  try {
    // Not recursive: an operator may have moved the recordings away.
    await mkdir(dirname(path), 0o700).catch(() => undefined);
    await writeFile(draft, formatLines(), { mode: 0o600 });
    await rename(draft, path);
  } catch {
    await rm(draft, { force: true }).catch(() => undefined);
  }
}
