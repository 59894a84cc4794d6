/** Uploads many folders and whole files from one request. They go through their round trips to the node together. */
import { posix } from 'node:path';
import { findJsonExcess, parseJson } from '@xylem/base';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import * as z from 'zod';
import { MAX_BATCH_ENTRIES } from './messages.ts';
import type { BatchIndex, BatchOutcome } from './messages.ts';
import { isEntryName, LONGEST_PATH, succeeds, unlessMissing } from './remote-files.ts';
import type { RemoteFiles } from './remote-files.ts';
import type { Uploads } from './uploads.ts';

const batchIndex = z.object({
  entries: z
    .array(z.object({ name: z.string().max(LONGEST_PATH), bytes: z.int().min(0), id: z.string().min(1).max(64) }))
    .max(MAX_BATCH_ENTRIES),
  isNew: z.boolean(),
  step: z.enum(['start', 'repeat', 'stop']),
});

interface BatchContext {
  readonly files: RemoteFiles;
  readonly uploads: Uploads;
  /** The folder to which the names are relative. */
  readonly path: string;
  readonly note: (kind: 'file.uploaded', path: string, bytes: number) => Promise<void>;
}

/** Rejects if the body is malformed, before anything is written, and with the reason of `signal` if that aborts. */
export async function uploadBatch(context: BatchContext, body: Buffer, signal: AbortSignal): Promise<BatchOutcome> {
  const { files, uploads, note } = context;
  const [{ entries, isNew, step }, contents] = parseBatch(body);
  const folders = new Map<string, Promise<void>>();
  const upload = async ({ name, bytes, id }: BatchIndex['entries'][number], content: Buffer): Promise<void> => {
    const parent = folders.get(`${posix.dirname(name)}/`);
    const relative = name.replace(/\/$/, '');
    if (!context.path.startsWith('/') || !relative.split('/').every(isEntryName))
      throw new HttpStatusError(
        400,
        'Invalid path: the folder must be absolute, and no name in it empty, "." or "..".',
      );
    const path = `${context.path.replace(/\/$/, '')}/${relative}`;
    if (step === 'stop') return uploads.discard({ path, bytes, id, isNew });
    if (name !== relative) {
      await note('file.uploaded', `${path}/`, 0);
      return ensureFolder(files, path, parent);
    }
    await parent;
    await note('file.uploaded', path, bytes);
    await uploads.store({ path, bytes, id, isNew }, { content, isRepeated: step === 'repeat', signal });
  };
  let at = 0;
  const outcomes = entries.map((entry) => {
    const outcome = upload(entry, contents.subarray(at, (at += entry.bytes)));
    if (entry.name.endsWith('/')) folders.set(entry.name, outcome);
    return outcome;
  });
  const failures = (await Promise.allSettled(outcomes)).map((outcome) => {
    if (outcome.status === 'fulfilled') return null;
    if (!(outcome.reason instanceof HttpStatusError)) throw outcome.reason;
    return { status: outcome.reason.status, message: outcome.reason.message };
  });
  return { failures };
}

/**
 * Creates a folder unless it exists.
 *
 * @param parent The creation of the folder above. The first attempt does not wait for it, because most servers handle
 * requests in order.
 */
export async function ensureFolder(files: RemoteFiles, path: string, parent?: Promise<void>): Promise<void> {
  if (await succeeds(files.makeDirectory(path))) return;
  const [existing] = await Promise.all([unlessMissing(files.stat(path)), parent]);
  if (existing === undefined) await files.makeDirectory(path);
  else if (!existing.isDirectory())
    throw new HttpStatusError(409, `A file has the name "${posix.basename(path)}". Rename one of the two.`);
}

function parseBatch(body: Buffer): readonly [BatchIndex, Buffer] {
  const end = body.indexOf('\n') + 1;
  const line = body.toString('utf8', 0, end);
  const index = findJsonExcess(line) === undefined ? batchIndex.safeParse(parseJson(line)).data : undefined;
  const sent = index?.step === 'stop' ? [] : index?.entries;
  if (index === undefined || sent?.reduce((total, { bytes }) => total + bytes, end) !== body.length)
    throw new HttpStatusError(
      400,
      `The body must be one line of JSON that lists up to ${MAX_BATCH_ENTRIES} entries, followed by exactly their contents.`,
    );
  return [index, body.subarray(end)];
}
