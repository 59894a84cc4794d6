// Side effect, and first: @peculiar/x509 does not load without it.
import 'reflect-metadata';
import { createPrivateKey } from 'node:crypto';
import type { KeyObject, webcrypto } from 'node:crypto';
import { X509Certificate } from '@peculiar/x509';
import { keyFingerprint, requestedKey } from './certificate-key.ts';
import {
  exportPrivateKey,
  generateKeyPair,
  importPrivateKey,
  makeIdentityCertificate,
  validity,
} from './certificate.ts';
import { identityUri } from './identity.ts';
import type { Identity } from './identity.ts';
import { pemOfDer } from './pem.ts';
import type { RootKey } from './root.ts';
import { Secret } from '../credentials/secret.ts';

/** A certificate signed for a key that its owner keeps. */
export interface SignedCertificate {
  /** PEM. */
  readonly cert: string;
  /** PEM of the root certificates that verify it. */
  readonly ca: string;
  /** The moment of signing; the certificate's validity starts some minutes earlier. Milliseconds since 1970. */
  readonly issuedAtMs: number;
  /** Milliseconds since 1970. */
  readonly notAfterMs: number;
  /** SHA-256 of its key's SubjectPublicKeyInfo, lower-case hex. */
  readonly keyFingerprint: string;
  /** Fingerprint of the root that signed it. */
  readonly root: string;
}

/** A certificate together with a key made for it. */
export interface IssuedCertificate extends SignedCertificate {
  /** PKCS #8 PEM. */
  readonly key: Secret<string>;
}

export interface IssuerOptions {
  readonly domain: string;
  readonly root: RootKey;
  /** PEM of every root certificate that is trusted in the domain now. Default: this one. */
  readonly ca?: string;
  /** Wall clock in milliseconds since 1970. Default Date.now. */
  readonly now?: () => number;
}

/** Signs certificates for one trust domain, with exactly the names of docs/PROTOCOL.md. */
export class CertificateIssuer {
  readonly domain: string;
  /** PEM of every root certificate that is trusted in the domain now. */
  readonly ca: string;
  /** Signs statements, too. */
  readonly signingKey: KeyObject;
  readonly #root: RootKey;
  readonly #certificate: X509Certificate;
  readonly #now: () => number;
  #privateKey: ReturnType<typeof importPrivateKey> | undefined;

  constructor({ domain, root, ca = root.pem, now = Date.now }: IssuerOptions) {
    this.domain = domain;
    this.ca = ca;
    this.signingKey = createPrivateKey(root.key);
    this.#root = root;
    this.#certificate = new X509Certificate(root.pem);
    this.#now = now;
  }

  /** Makes a key and a certificate for it. Rejects with a RangeError for names that are not valid. */
  async issue(identity: Identity, ttlMs: number): Promise<IssuedCertificate> {
    const keys = await generateKeyPair();
    const signed = await this.#signKey(identity, keys.publicKey, ttlMs);
    return { ...signed, key: new Secret(exportPrivateKey(keys.privateKey)) };
  }

  /**
   * Signs the key of a PKCS #10 request (PEM). Only the public key is taken from it: names, usages and lifetime come
   * from the arguments. Rejects with a RequestError when it is malformed, not self-signed correctly or not P-256.
   */
  async sign(identity: Identity, request: string, ttlMs: number): Promise<SignedCertificate> {
    return this.#signKey(identity, await requestedKey(request), ttlMs);
  }

  async #signKey(identity: Identity, publicKey: webcrypto.CryptoKey, ttlMs: number): Promise<SignedCertificate> {
    if (!Number.isSafeInteger(ttlMs) || ttlMs <= 0)
      throw new RangeError(`lifetime ${ttlMs} ms is not a positive integer`);
    identityUri(identity, this.domain);
    const issuedAtMs = this.#now();
    this.#privateKey ??= importPrivateKey(this.#root.key);
    const signer = { certificate: this.#certificate, privateKey: await this.#privateKey };
    const lifetime = validity(issuedAtMs, ttlMs, this.#certificate.notAfter);
    const certificate = await makeIdentityCertificate(identity, this.domain, publicKey, lifetime, signer);
    const der = new Uint8Array(certificate.rawData);
    return {
      cert: pemOfDer(der),
      ca: this.ca,
      issuedAtMs,
      notAfterMs: certificate.notAfter.getTime(),
      keyFingerprint: keyFingerprint(new Uint8Array(certificate.publicKey.rawData)),
      root: this.#root.fingerprint,
    };
  }
}
