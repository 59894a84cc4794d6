import { createPublicKey, randomBytes, verify } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { registry as wire } from '@xylem/wire/registry';
import { Seal } from '@xylem/trust/tokens';
import { readBearerToken, splitCookies } from './cookies.ts';

/** What a browser shows that was signed in at another root proxy. */
export interface BrowserKeyProof {
  readonly challenge: string;
  /** From its sign-in. */
  readonly pass: string;
  /** Of the challenge, by the key that never leaves the browser: Base64. */
  readonly signature: string;
}

/** Between the challenge and its answer. */
const ANSWER_MS = 30_000;

/**
 * What browsers keep, so that their user is known again. A cookie is good at this root proxy alone, and as long as its process runs. With a pass a browser
 * is let in at any root proxy: it has to prove the key that the pass was made for.
 */
export class BrowserSessions {
  readonly #proxy: string;
  readonly #own = new Seal(randomBytes(32));
  #shared: { readonly page: string; readonly keySet: string; readonly seal: Seal } | undefined;

  constructor(proxy: string) {
    this.#proxy = proxy;
  }

  /** By a registry. */
  updateKeys(keys: wire.BrowserKeys | undefined): void {
    this.#shared = keys && { page: keys.page, keySet: keys.keySet, seal: new Seal(keys.sealingKey) };
  }

  /** host:port of the page; empty while no registry has named it. */
  get page(): string {
    return this.#shared?.page ?? '';
  }

  /** Public keys, by which apps verify who a user is: JSON Web Key Set. */
  get keySet(): string {
    return this.#shared?.keySet ?? '{"keys":[]}';
  }

  /** Opened by every root proxy; undefined before a registry has told the key. */
  get seal(): Seal | undefined {
    return this.#shared?.seal;
  }

  /** Value of the cookie. */
  cookieFor(token: string): string {
    return this.#own.close(token, 'cookie');
  }

  /** The access token behind a request: that of a program, or of the user who signed in here. */
  readToken(headers: IncomingMessage['headers']): string | undefined {
    return readBearerToken(headers) ?? this.#own.open(splitCookies(headers).own, 'cookie');
  }

  /** @param key Of the browser: Base64 of SubjectPublicKeyInfo, P-256. Empty: it has none. */
  passFor(token: string, key: string): string {
    return key === '' ? '' : (this.#shared?.seal.close(`${key} ${token}`, 'pass') ?? '');
  }

  challenge(): string {
    return this.#own.close(String(Date.now()), 'challenge');
  }

  /** The access token and the key of a browser that returns; undefined when it proves nothing. */
  returning({
    challenge,
    pass,
    signature,
  }: BrowserKeyProof): { readonly token: string; readonly key: string } | undefined {
    const madeAt = Number(this.#own.open(challenge, 'challenge') ?? 0);
    const [key = '', token = ''] = this.#shared?.seal.open(pass, 'pass')?.split(' ') ?? [];
    if (Date.now() - madeAt > ANSWER_MS || token === '') return undefined;
    const text = Buffer.from(`xylem-browser\n${this.#proxy}\n${challenge}`);
    return isSigned(text, key, signature) ? { token, key } : undefined;
  }
}

function isSigned(text: Buffer, key: string, signature: string): boolean {
  try {
    const publicKey = createPublicKey({ key: Buffer.from(key, 'base64'), format: 'der', type: 'spki' });
    // As Web Cryptography writes signatures.
    return verify('sha256', text, { key: publicKey, dsaEncoding: 'ieee-p1363' }, Buffer.from(signature, 'base64'));
  } catch {
    return false;
  }
}
