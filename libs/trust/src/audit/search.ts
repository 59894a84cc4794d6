import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import type { access } from '@xylem/wire/access';
import { asidesOf } from './file.ts';

type Asked = access.SearchAuditRequest;
type Answer = access.SearchAuditResponse;

/** A search stops once its matches total this many characters, regardless of their number. */
const ENOUGH_CHARACTERS = 1_000_000;
/** Maximum number of bytes scanned per search, which takes about half a second. */
const MOST_LOOKED_AT_BYTES = 64 * 1024 * 1024;
const CHUNK_BYTES = 512 * 1024;
/** Lines of format 1 start with their sequence number. */
const TIME = /^\{(?:"sequence":\d+,)?"time":"([^"]{24})"/;

/**
 * Searches a service's current and rotated audit files, newest line first. Rejects with the system error.
 *
 * @param path The audit file, or undefined if the service has none.
 */
export async function searchAudit(service: string, path: string | undefined, asked: Asked): Promise<Answer> {
  if (path === undefined) return answerOf([], 0, [`${service} has no audit file; set audit.file in its configuration`]);
  const words = asked.words.map((word) => word.toLowerCase());
  const beforeMs = asked.beforeMs === 0n ? Infinity : Number(asked.beforeMs);
  const found = new Found(asked.enough);
  let [sinceMs, looked] = [beforeMs, 0];
  for await (const text of linesBackwards(path)) {
    const atMs = timeOf(text);
    // A line without a timestamp was truncated by a crash.
    if (Number.isNaN(atMs) || atMs >= beforeMs) continue;
    if (atMs < sinceMs) {
      if (found.isEnough || looked > MOST_LOOKED_AT_BYTES) return answerOf(found.lines, sinceMs);
      sinceMs = atMs;
    }
    looked += text.length;
    const lower = text.toLowerCase();
    if (words.every((word) => lower.includes(word))) found.add(text);
  }
  return answerOf(found.lines, 0);
}

/** Merges the search results of several services, removing duplicates that arrived over different routes. */
export function mergeAnswers(answers: readonly Answer[], enough: number): Answer {
  const silent = [...new Set(answers.flatMap((answer) => answer.silent))];
  const sinceMs = Math.max(0, ...answers.map((answer) => Number(answer.sinceMs)));
  const all = [...new Set(answers.flatMap(({ lines }) => lines))]
    .map((text) => ({ text, atMs: timeOf(text) }))
    .filter(({ atMs }) => atMs >= sinceMs)
    .toSorted((a, b) => b.atMs - a.atMs);
  const found = new Found(enough);
  let lastMs = 0;
  for (const { text, atMs } of all) {
    if (found.isEnough && atMs < lastMs) return answerOf(found.lines, lastMs, silent);
    found.add(text);
    lastMs = atMs;
  }
  return answerOf(found.lines, sinceMs, silent);
}

function answerOf(lines: string[], sinceMs: number, silent: string[] = []): Answer {
  return { lines, sinceMs: BigInt(sinceMs), silent };
}

class Found {
  readonly lines: string[] = [];
  readonly #enough: number;
  #characters = 0;

  constructor(enough: number) {
    this.#enough = enough;
  }

  get isEnough(): boolean {
    return this.lines.length >= this.#enough || this.#characters >= ENOUGH_CHARACTERS;
  }

  add(text: string): void {
    this.lines.push(text);
    this.#characters += text.length;
  }
}

/** Returns the timestamp of an audit line, or NaN if the text is not one. */
function timeOf(text: string): number {
  return Date.parse(TIME.exec(text)?.[1] ?? '');
}

async function* linesBackwards(path: string): AsyncGenerator<string> {
  for (const name of [path, ...(await asidesOf(path)).toReversed()]) {
    const file = await open(name, constants.O_RDONLY | constants.O_NOFOLLOW);
    try {
      let rest = '';
      let { size: end } = await file.stat();
      while (end > 0) {
        const length = Math.min(end, CHUNK_BYTES);
        end -= length;
        const { buffer } = await file.read(Buffer.alloc(length), 0, length, end);
        const lines = `${buffer.toString('latin1')}${rest}`.split('\n');
        rest = lines.shift() ?? '';
        yield* lines.toReversed();
      }
      yield rest;
    } finally {
      await file.close();
    }
  }
}
