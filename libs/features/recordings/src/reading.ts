/**
 * Reads a listed recording from its files, and verifies it. Shared by the CLI and the root proxy, which each supply a
 * RecordingSource.
 */
import { errorMessage, parseJson } from '@xylem/base';
import * as z from 'zod';
import { assembleRecording, parseEvents } from './assemble.ts';
import type { RecordingHeader } from './header.ts';
import { signerOfId, timeOfId } from './id.ts';
import type { ListedRecording, RecordingFile } from './listing.ts';
import { judgeRecording, LOST_VERDICT, UNSIGNED_VERDICT } from './problems.ts';
import type { RecordingVerdict } from './problems.ts';
import { EVENT_CODE, formatEvent } from './segment.ts';
import type { RecordedEvent } from './segment.ts';
import type { RecordingTrust } from './signers.ts';

/** The data from a registry that is needed to verify a recording. */
export interface DeploymentTrust extends RecordingTrust {
  /** The root proxies that have joined and were not revoked, each with the expiry of its latest certificate. */
  readonly rootProxies: readonly { readonly name: string; readonly notAfterMs: number }[];
  /** Error message, set if the data could not be fetched from a registry. */
  readonly problem?: string;
}

export interface RecordingSource<File> {
  /** The root proxies whose files are listed. */
  readonly answered: readonly string[];
  /** The root proxies and buckets that could not be listed, each with the cause. */
  readonly silent: readonly { readonly name: string; readonly detail: string }[];
  /** Resolves to the content of a file, or to the reason why its storage cannot be read. */
  readonly read: (file: File) => Promise<Buffer | string>;
  readonly fetchTrust: () => Promise<DeploymentTrust>;
}

export interface OpenedRecording extends RecordingHeader {
  readonly columns: number;
  readonly rows: number;
  readonly signedBy: string | undefined;
  readonly verdict: RecordingVerdict;
  readonly encryptedSegments: number;
  readonly events: readonly RecordedEvent[];
}

const DEFAULT_SIZE = { width: 80, height: 24 };
const sizeSchema = z.object({ width: z.int().positive(), height: z.int().positive() });
const NEWLINE = 0x0a;
const CHUNK_BYTES = 1_048_576;

/** @param identities Private age keys. */
export async function openRecording<File extends RecordingFile>(
  listed: ListedRecording<File>,
  source: RecordingSource<File>,
  identities: readonly string[],
): Promise<OpenedRecording> {
  const { id, user, login, address, startedAtMs } = listed;
  const files: Buffer[] = [];
  const unread: string[] = [];
  const trusting = signerOfId(id) === 'nobody' ? undefined : source.fetchTrust();
  // A failure is thrown below, once the files are read.
  trusting?.catch(() => undefined);
  for (const file of listed.files) {
    const content = await source.read(file);
    if (typeof content === 'string') unread.push(content);
    else files.push(content);
  }
  const about = { id, user, login, address, startedAtMs };
  if (trusting === undefined) return { ...about, ...readUnsigned(files[0], unread) };
  const trust = await trusting;
  const assembled = await assembleRecording(files, { ...trust, id, identities, listed });
  const { header, signedBy, events, encryptedSegments } = assembled;
  const verdict = judgeRecording(assembled, {
    isRunning: listed.state === 'running',
    unread: [...unread, ...listUnreachable(id, source, trust)],
    trustProblem: trust.problem,
  });
  const firstSize = events.find(([, code]) => code === EVENT_CODE.resize)?.[2] ?? '';
  const [width, height] = firstSize.split('x').map(Number);
  return { ...about, ...header, ...readSize({ width, height }), signedBy, verdict, encryptedSegments, events };
}

/**
 * Reads a file in pieces, up to its listed size. Resolves to the reason if a piece cannot be read.
 *
 * @param readPiece `holder` is the root proxy whose disk holds the file, or empty for the bucket.
 */
export async function readWholeFile(
  { proxy, isArchived, bytes }: RecordingFile,
  readPiece: (holder: string, offset: bigint) => Promise<Buffer>,
): Promise<Buffer | string> {
  const pieces: Buffer[] = [];
  try {
    for (let offset = 0; offset < bytes;) {
      const piece = await readPiece(isArchived ? '' : proxy, BigInt(offset));
      if (piece.length === 0) break;
      pieces.push(piece);
      offset += piece.length;
    }
  } catch (error) {
    return error instanceof Error && 'detail' in error ? String(error.detail) : errorMessage(error);
  }
  return Buffer.concat(pieces);
}

/**
 * Describes the storage that may hold parts but could not be listed. A root proxy that is down is not queried at all,
 * so it is detected by comparing the queried proxies with the registry's records.
 */
function listUnreachable(
  id: string,
  { answered, silent }: Pick<RecordingSource<never>, 'answered' | 'silent'>,
  { rootProxies }: DeploymentTrust,
): readonly string[] {
  const asked = new Set([...answered, ...silent.map(({ name }) => name)]);
  const down = rootProxies.filter(({ name, notAfterMs }) => !asked.has(name) && notAfterMs >= timeOfId(id));
  return [
    ...silent.map(({ detail }) => detail),
    ...down.map(({ name }) => `root proxy ${name} is not connected to the root cluster`),
  ];
}

function readUnsigned(
  file: Buffer = Buffer.alloc(0),
  unread: readonly string[],
): Omit<OpenedRecording, keyof RecordingHeader> {
  const events: RecordedEvent[] = [];
  // Parse in chunks, because a large file exceeds the maximum string length.
  for (let start = 0, end; start < file.length; start = end) {
    end = file.indexOf(NEWLINE, start + CHUNK_BYTES) + 1 || file.length;
    for (const event of parseEvents(file.toString('utf8', start, end))) events.push(event);
  }
  const ifReadable = file.length === 0 ? LOST_VERDICT : UNSIGNED_VERDICT;
  const verdict: RecordingVerdict =
    unread.length === 0
      ? ifReadable
      : { status: 'incomplete', summary: `This recording cannot be read now: ${unread.join('; ')}.`, problems: [] };
  const size = readSize(parseJson(file.toString('utf8', 0, file.indexOf(NEWLINE))));
  return { ...size, signedBy: undefined, verdict, encryptedSegments: 0, events };
}

function readSize(fields: unknown): Pick<OpenedRecording, 'columns' | 'rows'> {
  const { width, height } = sizeSchema.safeParse(fields).data ?? DEFAULT_SIZE;
  return { columns: width, rows: height };
}

/** Yields a recording as one asciicast v2 file, in pieces. The header holds the verdict. */
export function* formatAsciicast(recording: OpenedRecording): Generator<string> {
  const { columns: width, rows: height, startedAtMs, events, ...xylem } = recording;
  const timestamp = Math.floor(startedAtMs / 1_000);
  const title = `${xylem.login}@${xylem.address}`;
  let text = `${JSON.stringify({ version: 2, width, height, timestamp, title, env: { TERM: 'xterm-256color' }, xylem })}\n`;
  for (const event of events) {
    text += formatEvent(...event);
    if (text.length < CHUNK_BYTES) continue;
    yield text;
    text = '';
  }
  yield text;
}
