/** Joins the parts of a recording that different root proxies hold, checks its segments, and decrypts them. */
import { verify } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { parseJson } from '@xylem/base';
import { headerSchema } from './header.ts';
import type { RecordingHeader } from './header.ts';
import { decryptJournalEvent } from './journal-cipher.ts';
import { describeSigner } from './problems.ts';
import type { ProblemCode, RecordingProblem } from './problems.ts';
import { EVENT_CODE, hashSegment, parseEvent, parseTrailer, signedText } from './segment.ts';
import type { RecordedEvent, SegmentTrailer } from './segment.ts';
import { findSignerProblem, readSigner } from './signers.ts';
import type { RecordingTrust, Signer } from './signers.ts';

export interface AssembleOptions extends RecordingTrust {
  readonly id: string;
  /** Private age keys. */
  readonly identities: readonly string[];
  /** The session as the root proxies list it, which the signed header must match. */
  readonly listed?: Pick<RecordingHeader, 'user' | 'login' | 'address'>;
}

export interface AssembledRecording {
  /** Undefined if the first segment is missing or not authentic. */
  readonly header: RecordingHeader | undefined;
  /**
   * The signer's identity. If the signer is a root proxy, the signature does not prove that the session reached an
   * agent.
   */
  readonly signedBy: string | undefined;
  /** The events of the authentic segments that could be decrypted, with a marker wherever segments are left out. */
  readonly events: readonly RecordedEvent[];
  /**
   * Evidence of dropped, altered or added content. Empty if all segments up to the last available one are authentic.
   */
  readonly problems: readonly RecordingProblem[];
  /**
   * Whether the final segment is present. If it is not, the session is still open, or the end of the recording was lost
   * or dropped.
   */
  readonly isFinished: boolean;
  readonly encryptedSegments: number;
}

interface Segment extends SegmentTrailer {
  readonly body: Buffer;
  readonly hash: string;
  /** The highest sequence number stored before this segment in the same file, or -1. Used to detect reordering. */
  readonly storedAfter: number;
}

/** These limits bound the verification work and the number of reported problems for a forged file. */
const MAX_CERTIFICATES = 1_024;
const MAX_PROBLEMS = 50;
const SEGMENTS_PER_TURN = 32;
const NEWLINE = 0x0a;
const TRAILER = /^\[[\d.e+-]+,"x-segment",/;
const TRAILER_PREFIX_BYTES = 48;

/** Collects verification problems, and merges identical problems of consecutive segments into one range. */
class Problems {
  readonly #runs: { code: ProblemCode; predicate: string; first: number; last: number }[] = [];
  readonly #general: RecordingProblem[] = [];

  add(code: ProblemCode, detail: string): void {
    if (!this.#general.some((known) => known.detail === detail)) this.#general.push({ code, detail });
  }

  /** @param predicate Completes a sentence such as "segment 3 is ...". */
  addSegments(code: ProblemCode, predicate: string, first: number, last = first): void {
    const run = this.#runs.at(-1);
    if (run?.predicate === predicate && first <= run.last + 1) run.last = Math.max(run.last, last);
    // Keep the first problem with each code even beyond MAX_PROBLEMS, because the verdict depends on which codes occur.
    else if (this.#runs.length < MAX_PROBLEMS || !this.#runs.some((each) => each.code === code))
      this.#runs.push({ code, predicate, first, last });
  }

  list(): readonly RecordingProblem[] {
    const runs = this.#runs.map(({ code, predicate, first, last }) => ({
      code,
      detail: `${describeSegments(first, last)} ${predicate}`,
    }));
    return [...this.#general, ...runs];
  }
}

function describeSegments(first: number, last: number): string {
  return first === last ? `segment ${first} is` : `segments ${first} to ${last} are`;
}

/** @param parts The files, in any order. They may overlap. */
export async function assembleRecording(
  parts: readonly (Buffer | string)[],
  options: AssembleOptions,
): Promise<AssembledRecording> {
  const problems = new Problems();
  const all: Segment[] = [];
  const files = parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part));
  for (const file of files)
    for (const segment of splitSegments(options.id, file, problems))
      if (all.push(segment) % SEGMENTS_PER_TURN === 0) await nextTurn();
  const chain = new ChainVerifier(all, options, problems);
  for (const [index, segment] of all.toSorted((a, b) => a.sequence - b.sequence).entries()) {
    chain.offer(segment);
    if (index % SEGMENTS_PER_TURN === 0) await nextTurn();
  }
  if (all.length === 0 && files.some((file) => file.includes('\n[')))
    problems.add('stripped', 'it has no signatures, although its ID shows that it was signed');
  else if (all.length === 0) problems.addSegments('missing', 'missing', 0);
  const { header, signer, authentic } = chain;
  return {
    header,
    signedBy: signer?.name,
    problems: problems.list(),
    isFinished: authentic.at(-1)?.last === true,
    ...(await readEvents(authentic, options.identities)),
  };
}

/** Lines after the last trailer are ignored, because a crash or an upload in progress leaves part of a segment. */
function* splitSegments(id: string, part: Buffer, problems: Problems): Generator<Segment> {
  // The first line is the file's header, which no signature covers.
  let bodyStart = part.indexOf(NEWLINE) + 1;
  let storedAfter = -1;
  for (let start = bodyStart, end; (end = part.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
    if (!TRAILER.test(part.toString('latin1', start, start + TRAILER_PREFIX_BYTES))) continue;
    const event = parseEvent(part.toString('utf8', start, end));
    const trailer = event && parseTrailer(event);
    if (trailer === undefined) continue;
    const body = part.subarray(bodyStart, start);
    yield { ...trailer, body, hash: hashSegment(id, trailer, body.toString()), storedAfter };
    storedAfter = Math.max(storedAfter, trailer.sequence);
    bodyStart = end + 1;
    if (trailer.last === true && bodyStart < part.length) problems.add('altered', 'lines were added after the end');
  }
}

/** Verifies segments, offered in sequence order, and collects those that form one signed hash chain. */
class ChainVerifier {
  readonly authentic: Segment[] = [];
  header: RecordingHeader | undefined;
  signer: Signer | undefined;
  readonly #options: AssembleOptions;
  readonly #problems: Problems;
  /**
   * Maps each certificate in the files to its signer. Certificates are outside the signed data, so a certificate may
   * verify a segment other than the one that carries it.
   */
  readonly #signers: ReadonlyMap<string, Signer | undefined>;
  /** The signer of the most recent certificate among the segments offered so far. */
  #current: Signer | undefined;
  /** Maps each rejected signer to the reason why it cannot have made this recording. */
  readonly #refused = new Map<Signer, string>();
  /** The highest sequence number that was offered. */
  #seen = -1;
  /** Whether a missing segment may have carried the certificate that the following segments need. */
  #mayLackCertificate = false;

  constructor(all: readonly Segment[], options: AssembleOptions, problems: Problems) {
    this.#options = options;
    this.#problems = problems;
    const certificates = new Set(
      all.toSorted((a, b) => a.sequence - b.sequence).flatMap(({ certificate }) => certificate ?? []),
    );
    this.#signers = new Map(
      [...certificates].slice(0, MAX_CERTIFICATES).map((each) => [each, readSigner(each, options)]),
    );
    this.#current = [...this.#signers.values()].find((signer) => signer !== undefined);
  }

  offer(segment: Segment): void {
    const { sequence } = segment;
    const before = this.authentic.at(-1);
    if (before?.hash === segment.hash) return;
    if (sequence > this.#seen + 1) {
      this.#problems.addSegments('missing', 'missing', this.#seen + 1, sequence - 1);
      this.#mayLackCertificate = this.signer === undefined || this.#signers.size > 1;
    }
    this.#seen = sequence;
    const signer = this.#findSigner(segment);
    if (signer === undefined) return;
    const header = sequence === 0 ? readHeader(segment) : this.header;
    const problem = this.#findSubstitution(segment, signer, header);
    if (problem !== undefined) return this.#problems.addSegments('substituted', problem, sequence);
    if (sequence < segment.storedAfter) this.#problems.addSegments('reordered', 'stored out of order', sequence);
    if (signer.isDistrusted)
      this.#problems.add(
        'distrusted',
        `the certificate of ${describeSigner(signer.name)} is from a distrusted root CA`,
      );
    if (sequence === 0 && header !== undefined) this.#compareWithListing(header);
    [this.signer, this.header] = [signer, header];
    this.authentic.push(segment);
  }

  #findSigner({ certificate, hash, signature, sequence }: Segment): Signer | undefined {
    const own = certificate === undefined ? undefined : this.#signers.get(certificate);
    const signer = [...new Set([own, this.#current, this.signer])].find(
      (each) => each !== undefined && verify('sha256', signedText(hash), each.key, Buffer.from(signature, 'base64')),
    );
    const isKnown = certificate === undefined ? this.#current !== undefined : own !== undefined;
    if (certificate !== undefined) this.#current = signer ?? own;
    if (certificate !== undefined || signer !== undefined) this.#mayLackCertificate = false;
    if (signer !== undefined) return signer;
    if (this.#mayLackCertificate)
      this.#problems.addSegments('missing', 'unverifiable without the missing segments', sequence);
    else if (isKnown) this.#problems.addSegments('altered', 'altered, or from another recording', sequence);
    else this.#problems.addSegments('unknown-signer', 'not signed under a known root CA', sequence);
    return undefined;
  }

  #findSubstitution(segment: Segment, signer: Signer, header: RecordingHeader | undefined): string | undefined {
    const { id, listed } = this.#options;
    const before = this.authentic.at(-1);
    const problem =
      this.#refused.get(signer) ??
      ((this.signer ?? signer).name === signer.name
        ? findSignerProblem(signer, id, (header ?? listed)?.address, segment.sequence === 0)
        : 'another signer made the earlier segments');
    if (problem !== undefined) this.#refused.set(signer, problem);
    if (problem !== undefined) return `signed by ${describeSigner(signer.name)}, but ${problem}`;
    const isNext = segment.sequence === (before?.sequence ?? -1) + 1;
    const isForked = before?.sequence === segment.sequence || (isNext && segment.previous !== (before?.hash ?? ''));
    const isForeign = isForked || before?.last === true || (segment.sequence === 0 && header?.id !== id);
    return isForeign ? 'from another session' : undefined;
  }

  #compareWithListing(header: RecordingHeader): void {
    const describe = ({ user, login, address } = this.#options.listed ?? header): string =>
      `${user} as ${login} on ${address}`;
    if (describe() !== describe(header))
      this.#problems.add(
        'substituted',
        `it is listed as a session of ${describe()}, but signed as a session of ${describe(header)}`,
      );
  }
}

function readHeader({ body }: Segment): RecordingHeader | undefined {
  const [, code, data = ''] = parseEvent(body.toString('utf8', 0, body.indexOf(NEWLINE))) ?? [];
  return code === EVENT_CODE.header ? headerSchema.safeParse(parseJson(data)).data : undefined;
}

/** Returns a function that decrypts an `x-age` event to its lines, or to undefined if none of the keys matches. */
async function createDecrypter(identities: readonly string[]): Promise<(data: string) => Promise<string | undefined>> {
  if (identities.length === 0) return () => Promise.resolve(undefined);
  const { Decrypter } = await import('age-encryption');
  const decrypter = new Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);
  return (data) => decrypter.decrypt(Buffer.from(data, 'base64'), 'text').catch(() => undefined);
}

async function readEvents(
  segments: readonly Segment[],
  identities: readonly string[],
): Promise<Pick<AssembledRecording, 'events' | 'encryptedSegments'>> {
  const decrypt = await createDecrypter(identities);
  const events: RecordedEvent[] = [];
  let encryptedSegments = 0;
  let expected = 0;
  for (const [index, { sequence, body }] of segments.entries()) {
    if (sequence > expected)
      events.push([events.at(-1)?.[0] ?? 0, EVENT_CODE.marker, `${describeSegments(expected, sequence - 1)} left out`]);
    expected = sequence + 1;
    let [journalKey, isEncrypted] = ['', false];
    for (const event of parseEvents(body.toString())) {
      const [, code, data] = event;
      if (code !== EVENT_CODE.encrypted && code !== EVENT_CODE.journal) {
        if (code !== EVENT_CODE.header) events.push(event);
        continue;
      }
      const lines = code === EVENT_CODE.encrypted ? await decrypt(data) : decryptJournalEvent(journalKey, data);
      isEncrypted ||= lines === undefined;
      for (const decrypted of parseEvents(lines ?? ''))
        if (decrypted[1] === EVENT_CODE.journalKey) journalKey = decrypted[2];
        else events.push(decrypted);
    }
    encryptedSegments += Number(isEncrypted);
    if (index % SEGMENTS_PER_TURN === 0) await nextTurn();
  }
  return { events, encryptedSegments };
}

/** Parses asciicast lines, and skips those that are not events. */
export function parseEvents(lines: string): RecordedEvent[] {
  return lines
    .split('\n')
    .map(parseEvent)
    .filter((event) => event !== undefined);
}

export async function isAgeIdentity(text: string): Promise<boolean> {
  return createDecrypter([text]).then(
    () => true,
    () => false,
  );
}
