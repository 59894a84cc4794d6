import type { IncomingMessage, ServerResponse } from 'node:http';
import { open } from 'node:fs/promises';
import { createGzip } from 'node:zlib';
import type { KeptRecording } from '@xylem/web';
import { searchText } from '../../recordings/search.ts';
import type { Recordings } from '../../recordings/recordings.ts';
import type { PolicyGate } from '../../auth/authorizer.ts';
import { answerJson, answerStream } from '../respond.ts';
import type { Visitor } from '../../auth/principal.ts';
import { Refused } from '../../net/http-error.ts';

export interface RecordingsPageParts {
  readonly recordings: Pick<Recordings, 'list' | 'pathOf'>;
  readonly gate: Pick<PolicyGate, 'isAdmin'>;
  /** A user has got a recording of somebody's shell. */
  readonly onOpened: (visitor: Visitor, recording: KeptRecording) => void;
}

/** A gigabyte takes about as long. */
const SEARCH_MS = 10_000;
const MAX_TEXT = 200;
const MAX_SEARCHES = 16;

/** Shows browsers the recordings that lie here: administrators all, other users those of their own shells. */
export class RecordingsPage {
  readonly #parts: RecordingsPageParts;
  /** One search reads at a time, so that many of them delay no connection. */
  #searching: Promise<unknown> = Promise.resolve();
  #searches = 0;

  constructor(parts: RecordingsPageParts) {
    this.#parts = parts;
  }

  /** Rejects with Refused. @param path Behind `/api/recordings`. */
  async serve(path: string, request: IncomingMessage, response: ServerResponse, visitor: Visitor): Promise<void> {
    const { recordings, gate } = this.#parts;
    const shown = await recordings.list(gate.isAdmin(visitor.user) ? undefined : visitor.user);
    if (path === '') return answerJson(response, shown);
    if (path === '/search') return answerJson(response, await this.#search(shown, request, response));
    const recording = shown.find(({ id }) => path === `/${id}.cast`);
    if (recording === undefined) throw new Refused(404, 'There is no such recording here any more.');
    this.#parts.onOpened(visitor, recording);
    return this.#send(recording, request, response);
  }

  async #search(shown: readonly KeptRecording[], { url = '' }: IncomingMessage, response: ServerResponse) {
    const text = new URLSearchParams(url.slice(url.indexOf('?'))).get('text')?.trim() ?? '';
    if (text === '' || text.length > MAX_TEXT) throw new Refused(400, `Search for 1 to ${MAX_TEXT} characters.`);
    if (this.#searches >= MAX_SEARCHES) throw new Refused(429, 'Too many searches are going on here. Try again.');
    const gone = new AbortController();
    response.once('close', () => gone.abort());
    const signal = AbortSignal.any([gone.signal, AbortSignal.timeout(SEARCH_MS)]);
    const paths = new Map(shown.map(({ id }) => [id, this.#parts.recordings.pathOf(id)]));
    this.#searches += 1;
    const found = this.#searching.then(() => searchText(paths, text, signal)).finally(() => (this.#searches -= 1));
    this.#searching = found.catch(() => undefined);
    return found;
  }

  async #send({ id, address }: KeptRecording, { headers }: IncomingMessage, response: ServerResponse): Promise<void> {
    const file = await open(this.#parts.recordings.pathOf(id)).catch(() => {
      throw new Refused(404, 'This recording has just made room for newer ones.');
    });
    const isPacked = /\bgzip\b/.test(headers['accept-encoding']?.toString() ?? '');
    await answerStream(response, 200, [file.createReadStream(), ...(isPacked ? [createGzip()] : [])], {
      'Content-Type': 'application/x-asciicast',
      'Content-Disposition': `attachment; filename="${address.split(':', 1)[0]}-${id}.cast"`,
      ...(isPacked ? { 'Content-Encoding': 'gzip' } : {}),
    });
  }
}
