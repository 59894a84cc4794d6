/**
 * The layout of recordings in a bucket:
 *
 *     recordings/catalog/<countdown>_<id>.json    the manifest, rewritten as the recording grows
 *     recordings/revisions/<id>/<countdown>.json  its later versions, if the bucket forbids overwriting
 *     recordings/parts/<recording>/<id>           an empty object that links a recording to one of its parts
 *     recordings/data/<id>/<start>-<end>.cast.gz  a byte range of the asciicast file
 *     recordings/index/<id>/text-<n>              the compressed text of index block n
 *     recordings/index/<id>/filters-<n>           the filters of FILTERS_PER_OBJECT blocks, each length-prefixed
 */
import type { ByteRange } from '@xylem/net/s3';
import { RECORDING_ID } from '../../index.ts';
import * as z from 'zod';

export const CATALOG_PREFIX = 'recordings/catalog/';
export const FILTERS_PER_OBJECT = 64;

export const manifestSchema = z.object({
  id: z.string().regex(RECORDING_ID),
  /** Set if the file holds segments: the ID of the recording of which it is a part. */
  partOf: z.string().optional(),
  isEncrypted: z.boolean().optional(),
  /** True if the file is a part that lacks the recording's final segment. */
  lacksEnd: z.boolean().optional(),
  /** The root proxy that wrote the file. */
  proxy: z.string(),
  user: z.string(),
  /** The user's immutable ID. Absent if an earlier release made or uploaded the recording. */
  userId: z.string().optional(),
  login: z.string(),
  address: z.string(),
  startedAtMs: z.number(),
  durationMs: z.number(),
  /** The number of bytes of the recording that have been uploaded. */
  bytes: z.int(),
  /** True until the end of the recording is uploaded. It stays true if the root proxy loses its disk before then. */
  isRunning: z.boolean(),
  /** The number of index blocks. Absent until the whole index is uploaded. */
  indexBlocks: z.int().max(1_000_000).optional(),
});

export type RecordingManifest = Readonly<z.output<typeof manifestSchema>>;

/**
 * Returns a manifest's key. S3 lists keys in ascending order, so a decreasing prefix puts the newest recording first.
 */
export function manifestKey(id: string): string {
  return `${CATALOG_PREFIX}${99_999_999_999_999 - Number(id.slice(0, 15).replace('T', ''))}_${id}.json`;
}

export function revisionPrefix(id: string): string {
  return `recordings/revisions/${id}/`;
}

/** Returns the key of one version of a manifest. The key of a later version sorts before those of earlier ones. */
export function revisionKey({ id, bytes, isRunning, indexBlocks }: RecordingManifest): string {
  const stepsLeft = Number(isRunning) + Number(indexBlocks === undefined);
  return `${revisionPrefix(id)}${stepsLeft}-${Number.MAX_SAFE_INTEGER - bytes}.json`;
}

export function partsPrefix(recording: string): string {
  return `recordings/parts/${recording}/`;
}

export function dataPrefix(id: string): string {
  return `recordings/data/${id}/`;
}

export function dataKey(id: string, { start, end }: ByteRange): string {
  return `${dataPrefix(id)}${start}-${end}.cast.gz`;
}

export function parseDataKey(key: string): ByteRange | undefined {
  const [, start, end] = /\/(\d+)-(\d+)\.cast\.gz$/.exec(key) ?? [];
  return end === undefined ? undefined : { start: Number(start), end: Number(end) };
}

export function indexKey(id: string, kind: 'text' | 'filters', number: number): string {
  return `recordings/index/${id}/${kind}-${number}`;
}
