import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { coveringSegments } from '@xylem/net/s3';
import { decodeSegment, parseSegmentKey } from './segment.ts';
import type { AuditSegment } from './segment.ts';
import { AuditError } from './types.ts';
import { verifyAuditSources } from './verify.ts';
import type { AuditReport, AuditSource } from './verify.ts';

/**
 * Verifies the hash chain of each log in a directory that was downloaded from a bucket. Rejects with an AuditError if
 * the directory has no segments or one is unreadable.
 *
 * @param expected The hash of an earlier head, which must occur in each selected log.
 * @param only Selects the logs whose name contains this text.
 */
export async function verifyAuditSegments(
  directory: string,
  { expected, only = '' }: { readonly expected?: string | undefined; readonly only?: string | undefined } = {},
): Promise<ReadonlyMap<string, AuditReport>> {
  const names = await readdir(directory, { recursive: true }).catch((error: unknown) => {
    throw new AuditError(`cannot read ${directory}: ${errorMessage(error)}`, { cause: error });
  });
  const logs = [...listSegmentSources(names.map((name) => join(directory, name)))].filter(([log]) =>
    log.includes(only),
  );
  if (logs.length === 0)
    throw new AuditError(`${directory} has no matching audit segments; download the bucket's audit/ directory into it`);
  const reports = new Map<string, AuditReport>();
  for (const [log, files] of logs) reports.set(log, await verifyAuditSources(files, expected));
  return reports;
}

/** Returns the files of each log that has segments among the paths, oldest first. */
export function listSegmentSources(paths: readonly string[]): ReadonlyMap<string, readonly AuditSource[]> {
  const segments = paths
    .flatMap((path) => parseSegmentKey(path) ?? [])
    .toSorted((a, b) => a.log.localeCompare(b.log) || a.file - b.file);
  const logs = [...Map.groupBy(segments, ({ log }) => log)];
  return new Map(
    logs.map(([log, ofLog]) => [log, [...Map.groupBy(ofLog, ({ file }) => file).values()].map(joinSegments)]),
  );
}

/** Reassembles an audit file from its segments. A missing segment is later detected as a break in the hash chain. */
function joinSegments(segments: readonly (AuditSegment & { readonly key: string })[]): AuditSource {
  return {
    path: `${segments[0]?.log}_${segments[0]?.file}`,
    async *lines() {
      let offset = 0;
      for (const { key, start, end } of coveringSegments(segments)) {
        const text = (await decodeSegment(await readFile(key))).slice(Math.max(0, offset - start));
        yield* text.replace(/\n$/, '').split('\n');
        offset = end;
      }
    },
  };
}
