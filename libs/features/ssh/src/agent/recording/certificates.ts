import { generateKeyPairSync } from 'node:crypto';
import { requestRecordedSshCertificate } from '@xylem/api';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { EnrolmentAddress, TlsMaterial } from '@xylem/pki';
import type { NodeCertificate } from '../../index.ts';

export interface LoginCertificatesDeps {
  readonly domain: string;
  readonly own: () => TlsMaterial;
  readonly registries: readonly EnrolmentAddress[];
}

export interface LoginCertificate extends NodeCertificate {
  /** The certificate in the one-line format. */
  readonly line: string;
  readonly notAfterMs: number;
}

const MAX_CACHED = 256;
/** The minimum remaining validity for reusing a cached certificate. */
const MARGIN_MS = 30_000;

/** Exchanges users' recording tickets for certificates whose keys never leave this process. */
export class LoginCertificates {
  readonly #deps: LoginCertificatesDeps;
  readonly #cache = new BoundedMap<string, Promise<LoginCertificate>>(MAX_CACHED);

  constructor(deps: LoginCertificatesDeps) {
    this.#deps = deps;
  }

  /** Rejects with an EnrolmentError. The caller must hold a grant for the account. */
  async get(target: string, ticket: string, login: string): Promise<LoginCertificate> {
    const name = JSON.stringify([target, ticket.split(' ')[1], login]);
    const pending = this.#cache.get(name);
    const cached = pending && (await pending.catch(() => undefined));
    if (cached !== undefined && cached.notAfterMs > Date.now() + MARGIN_MS) return cached;
    const requested = this.#request(target, ticket, login);
    this.#cache.set(name, requested);
    return requested;
  }

  async #request(target: string, ticket: string, login: string): Promise<LoginCertificate> {
    const { domain, own, registries } = this.#deps;
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const request = {
      target,
      ticket,
      login,
      key: publicKey.export({ type: 'spki', format: 'der' }).toString('base64'),
    };
    const issued = await requestRecordedSshCertificate(registries, { domain, material: own() }, request);
    const certificate = Buffer.from(issued.certificate.split(' ')[1] ?? '', 'base64');
    return { key: privateKey, certificate, line: issued.certificate, notAfterMs: issued.notAfterMs };
  }
}
