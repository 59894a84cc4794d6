/**
 * The layout of audit logs in a bucket. A segment is a gzipped byte range of one audit file, with whole lines from one
 * hour, under the key `audit/<date>/<hour>/<service>_<instance>_<log>_<file>_<start>-<end>_<oldest>-<newest>.jsonl.gz`.
 */
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import type { ByteRange } from '@xylem/net/s3';

export interface AuditSegment extends ByteRange {
  /**
   * `<service>_<instance>_<log>`. The last part is random, to distinguish a root proxy from a replacement with the same
   * name.
   */
  readonly log: string;
  /** The position of the file in the log, which increases at each rotation. */
  readonly file: number;
  /** The earliest and latest timestamp of the lines, in Unix milliseconds. */
  readonly oldestMs: number;
  readonly newestMs: number;
}

export const AUDIT_PREFIX = 'audit/';
export const HOUR_MS = 3_600_000;
/** Maximum size of a segment before compression. */
export const AUDIT_SEGMENT_BYTES = 4 * 1024 * 1024;

const KEY = /([^/\\]+)_(\d+)_(\d+)-(\d+)_(\d+)-(\d+)\.jsonl\.gz$/;

export function formatSegmentKey({ log, file, start, end, oldestMs, newestMs }: AuditSegment): string {
  const hour = new Date(oldestMs).toISOString().slice(0, 13).replace('T', '/');
  return `${AUDIT_PREFIX}${hour}/${log}_${file}_${start}-${end}_${oldestMs}-${newestMs}.jsonl.gz`;
}

/** Parses an object key, or the path of a downloaded object. Returns undefined if it does not name a segment. */
export function parseSegmentKey(key: string): (AuditSegment & { readonly key: string }) | undefined {
  const [, log, ...numbers] = KEY.exec(key) ?? [];
  const [file = 0, start = 0, end = 0, oldestMs = 0, newestMs = 0] = numbers.map(Number);
  return log === undefined ? undefined : { key, log, file, start, end, oldestMs, newestMs };
}

export function decompressSegment(content: Buffer): Promise<Buffer> {
  return promisify(gunzip)(content, { maxOutputLength: AUDIT_SEGMENT_BYTES });
}

/** Decompresses a segment into text with one character per byte. */
export async function decodeSegment(content: Buffer): Promise<string> {
  return (await decompressSegment(content)).toString('latin1');
}
