import { X509Certificate, createPrivateKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { KeyFileError } from './key-file.ts';

/** A process's CA bundle, certificate and private key, as PEM. Must never be logged. */
export interface TlsMaterial {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** TLS material whose certificate and key are known to match. */
export interface VerifiedMaterial {
  readonly material: TlsMaterial;
  /** Certificate expiry in Unix milliseconds. */
  readonly notAfterMs: number;
}

const LOAD_ATTEMPTS = 5;

/**
 * Checks that the PEM texts parse and that the key matches the certificate. Throws a KeyFileError that cites `names`.
 */
export function verifyTlsMaterial(material: TlsMaterial, names: TlsFiles): VerifiedMaterial {
  parseCertificate(material.ca, names.ca);
  const certificate = parseCertificate(material.cert, names.cert);
  const key = parseKey(material.key, names.key);
  if (!certificate.checkPrivateKey(key)) {
    throw new KeyFileError(names.key, `does not match the certificate in ${names.cert}`);
  }
  return { material, notAfterMs: Date.parse(certificate.validTo) };
}

function parseCertificate(text: string, name: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch (error) {
    throw new KeyFileError(name, 'is not a PEM-encoded certificate', { cause: error });
  }
}

function parseKey(text: string, name: string): KeyObject {
  try {
    return createPrivateKey(text);
  } catch {
    // Omit the cause, because OpenSSL errors may quote the key.
    throw new KeyFileError(name, 'is not an unencrypted PEM-encoded private key');
  }
}

/** Calls `read`, and retries if `version` changed meanwhile, since the result or error may then be inconsistent. */
export function readStable<T>(version: () => string, read: () => T): T {
  for (let attempt = 1; ; attempt += 1) {
    const before = version();
    try {
      const value = read();
      if (attempt === LOAD_ATTEMPTS || before === version()) return value;
    } catch (error) {
      if (attempt === LOAD_ATTEMPTS || before === version()) throw error;
    }
  }
}
