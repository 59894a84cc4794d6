import { createPrivateKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { identityUri } from './identity.ts';
import type { Identity } from './identity.ts';
import { keyFingerprint, generatePrivateKey, derivePublicKey } from './keys.ts';
import { derToPem } from './pem.ts';
import type { RootKey } from './root.ts';
import type { IssuingRoot } from './identity-certificate.ts';
import type { Secret } from '../credentials/secret.ts';

/** An issued certificate, without its private key. */
export interface SignedCertificate {
  /** The certificate, as PEM. */
  readonly cert: string;
  /** PEM of the root certificates that verify it. */
  readonly ca: string;
  /** Signing time in Unix milliseconds. The validity period is backdated by a few minutes. */
  readonly issuedAtMs: number;
  /** Expiry time in Unix milliseconds. */
  readonly notAfterMs: number;
  /** SHA-256 of its key's SubjectPublicKeyInfo, lower-case hex. */
  readonly keyFingerprint: string;
  /** Fingerprint of the root that signed it. */
  readonly root: string;
}

/** A certificate with its newly generated private key. */
export interface IssuedCertificate extends SignedCertificate {
  /** PKCS #8 PEM. */
  readonly key: Secret<string>;
}

export interface IssuerOptions {
  readonly domain: string;
  readonly root: RootKey;
  /** All trusted root certificates, as PEM. Defaults to `root`. */
  readonly ca?: string;
  /** Returns the current Unix time in milliseconds. Defaults to Date.now. */
  readonly now?: () => number;
}

/** Issues certificates for one trust domain, with the SANs specified in docs/reference/protocol.md. */
export class CertificateIssuer {
  readonly domain: string;
  /** All root certificates that are currently trusted in the domain, as PEM. */
  readonly ca: string;
  /** The root's private key, which also signs statements. */
  readonly signingKey: KeyObject;
  readonly #root: RootKey;
  readonly #now: () => number;
  #issuingRoot: IssuingRoot | undefined;

  constructor({ domain, root, ca = root.pem, now = Date.now }: IssuerOptions) {
    this.domain = domain;
    this.ca = ca;
    this.signingKey = createPrivateKey(root.key);
    this.#root = root;
    this.#now = now;
  }

  /** Generates a key and issues a certificate for it. Rejects with a RangeError if the identity is invalid. */
  async issue(identity: Identity, ttlMs: number): Promise<IssuedCertificate> {
    const key = generatePrivateKey();
    return { ...(await this.#signKey(identity, derivePublicKey(key), ttlMs)), key };
  }

  /**
   * Issues a certificate for a PKCS #10 request (PEM). Only the public key is taken from the request: names, usages and
   * lifetime come from the arguments. Rejects with a CsrError if the request is malformed, not correctly self-signed or
   * not P-256.
   *
   * @param issuedAtMs Backdates the certificate to this time. Its lifetime still counts from now.
   */
  async sign(identity: Identity, request: string, ttlMs: number, issuedAtMs?: number): Promise<SignedCertificate> {
    const { readCsrPublicKey } = await import('./x509.ts');
    return this.#signKey(identity, await readCsrPublicKey(request), ttlMs, issuedAtMs);
  }

  async #signKey(
    identity: Identity,
    publicKey: KeyObject,
    ttlMs: number,
    backdateToMs?: number,
  ): Promise<SignedCertificate> {
    if (!Number.isSafeInteger(ttlMs) || ttlMs <= 0)
      throw new RangeError(`lifetime ${ttlMs} ms is not a positive integer`);
    identityUri(identity, this.domain);
    const nowMs = this.#now();
    const issuedAtMs = backdateToMs ?? nowMs;
    const { computeValidity } = await import('./x509.ts');
    const { makeIdentityCertificate, readIssuingRoot } = await import('./identity-certificate.ts');
    const root = (this.#issuingRoot ??= readIssuingRoot(this.#root.pem, this.signingKey));
    const lifetime = computeValidity(issuedAtMs, nowMs - issuedAtMs + ttlMs, root.notAfter);
    return {
      cert: derToPem(makeIdentityCertificate(identity, this.domain, publicKey, lifetime, root)),
      ca: this.ca,
      issuedAtMs,
      notAfterMs: lifetime.notAfter.getTime(),
      keyFingerprint: keyFingerprint(publicKey),
      root: this.#root.fingerprint,
    };
  }
}
