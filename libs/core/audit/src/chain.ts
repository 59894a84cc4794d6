import { createHash } from 'node:crypto';
import type { Hash } from 'node:crypto';
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { parseJson } from '@xylem/base';
import * as z from 'zod';

/** The last line of a hash chain. */
export interface ChainHead {
  /** 0 before the first line. */
  readonly sequence: number;
  /** SHA-256, lower-case hex. */
  readonly chain: string;
}

export const INITIAL_CHAIN_HEAD: ChainHead = { sequence: 0, chain: '0'.repeat(64) };

/** Maximum line length: 33 strings of 256 characters, each escaped to six characters, plus the keys and the labels. */
export const MAX_LINE_CHARACTERS = 65_536;

const CHAINED = /^(\{.*),"chain":"([0-9a-f]{64})"\}$/;

const chainedFields = z.object({
  sequence: z.int().positive(),
  kind: z.string(),
  details: z.record(z.string(), z.unknown()).default({}),
});

export interface ChainedLine extends Readonly<z.output<typeof chainedFields>> {
  readonly chain: string;
  /** The line without its `chain` field. */
  readonly body: string;
}

/** The hash of a line: SHA-256 over the previous hash, a line feed, and the line without its `chain` field. */
export function computeChainHash(previous: string, body: string): string {
  return createHash('sha256').update(`${previous}\n${body}`, 'latin1').digest('hex');
}

/**
 * Appends `sequence` and `chain` to a JSON object. `time` stays the first field, because searches look for it
 * there.
 */
export function chainLine(previous: ChainHead, json: string): { readonly text: string; readonly head: ChainHead } {
  const sequence = previous.sequence + 1;
  const unclosed = `${json.slice(0, -1)},"sequence":${sequence}`;
  const chain = computeChainHash(previous.chain, `${unclosed}}`);
  return { text: `${unclosed},"chain":"${chain}"}`, head: { sequence, chain } };
}

/** Parses a chained line. Returns undefined if the line was written without a hash, or is corrupt. */
export function parseChainedLine(text: string): ChainedLine | undefined {
  const [, unclosed, chain] = (text.length <= MAX_LINE_CHARACTERS ? CHAINED.exec(text) : null) ?? [];
  if (unclosed === undefined || chain === undefined) return undefined;
  const body = `${unclosed}}`;
  const fields = chainedFields.safeParse(parseJson(body)).data;
  return fields && { ...fields, chain, body };
}

/**
 * Consecutive lines without a hash in one file. The writer records a summary of these lines in the next chained line.
 */
export class UnchainedRun {
  readonly #hash: Hash = createHash('sha256');
  #lines = 0;
  #first = '';

  add(text: string): void {
    if (this.#lines === 0) this.#first = text;
    this.#lines += 1;
    this.#hash.update(`${text}\n`, 'latin1');
  }

  get lines(): number {
    return this.#lines;
  }

  get sha256(): string {
    return this.#hash.copy().digest('hex');
  }

  /** The length of the line if the run consists of one incomplete line, as left by a crash. */
  get tornBytes(): number | undefined {
    return this.#lines === 1 && parseJson(this.#first) === undefined ? this.#first.length : undefined;
  }
}

/** The point at which a writer resumes: the last chained line, and any unchained lines after it. */
export interface ChainTail {
  readonly head: ChainHead;
  readonly unchained: UnchainedRun;
}

/** Reads the end of an audit file. The whole file is read only if its last line has no hash. */
export async function readChainTail(path: string, size: number): Promise<ChainTail> {
  const start = Math.max(0, size - 2 * MAX_LINE_CHARACTERS);
  const tail = await scan(path, start);
  return start === 0 || tail.unchained.lines === 0 ? tail : scan(path, 0);
}

async function scan(path: string, start: number): Promise<ChainTail> {
  let [head, unchained] = [INITIAL_CHAIN_HEAD, new UnchainedRun()];
  for await (const text of readLines(path, start, constants.O_RDONLY | constants.O_NOFOLLOW)) {
    const line = parseChainedLine(text);
    if (line === undefined) {
      unchained.add(text);
      continue;
    }
    head = { sequence: line.sequence, chain: line.chain };
    if (unchained.lines > 0) unchained = new UnchainedRun();
  }
  return { head, unchained };
}

/**
 * Yields the lines of a file. An overlong line is truncated to one character more than the maximum line length, so that
 * it is still detected as invalid.
 */
export async function* readLines(path: string, start = 0, flags: number = constants.O_RDONLY): AsyncGenerator<string> {
  const cut = (text: string): string => text.slice(0, MAX_LINE_CHARACTERS + 1);
  const file = await open(path, flags);
  let rest = '';
  // Read sequentially, because a read at an explicit position fails on a pipe.
  for await (const chunk of file.createReadStream({ encoding: 'latin1', ...(start > 0 && { start }) })) {
    const lines = `${rest}${String(chunk)}`.split('\n');
    rest = cut(lines.pop() ?? '');
    yield* lines.map(cut);
  }
  if (rest !== '') yield rest;
}
