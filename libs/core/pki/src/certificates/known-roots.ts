import { X509Certificate } from 'node:crypto';
import { BoundedMap } from '@xylem/base/bounded-map';
import { certificateFingerprint } from './keys.ts';
import { pemToDer } from './pem.ts';

const ROOT_PREFIX = 'root/';
/** Size of the issuer cache. An evicted certificate is verified again on its next use. */
const MAX_CERTIFICATES = 16_384;

/**
 * The revocation cutoff for a distrusted root. It is unbounded, because whoever has the key can forge any issue time.
 */
export const DISTRUSTED_BEFORE_MS = Number.MAX_SAFE_INTEGER;
/** The reason code in refusals and audit events. */
export const DISTRUSTED_CODE = 'ca-distrusted';

/** Returns the name that identifies a distrusted root in revocation lists. */
export function rootRevocationName(fingerprint: string): string {
  return `${ROOT_PREFIX}${fingerprint}`;
}

export function isRootRevocationName(name: string): boolean {
  return name.startsWith(ROOT_PREFIX);
}

/** Returns why the credentials of a distrusted root are refused, given the root's revocation name. */
export function formatDistrustMessage(name: string): string {
  const shown = name.slice(ROOT_PREFIX.length, ROOT_PREFIX.length + 16);
  return `the key of root CA ${shown} was declared compromised, and nothing that it signed is accepted`;
}

/** Returns the revocation names of the roots in a PEM bundle. */
export function listRootNames(bundle: string): readonly string[] {
  return pemToDer(bundle).map((der) => rootRevocationName(certificateFingerprint(der)));
}

/**
 * Identifies which of a set of root CAs issued a certificate. The set is meant for roots that are no longer trusted, so
 * a match does not imply trust.
 */
export class KnownRoots {
  readonly #roots = new Map<string, X509Certificate>();
  /**
   * Caches each certificate's issuer, or an empty string if unknown, because all lanes of a peer share one certificate.
   */
  #issuers = new BoundedMap<string, string>(MAX_CERTIFICATES);

  /** The revocation names of the roots. */
  get names(): readonly string[] {
    return [...this.#roots.keys()];
  }

  get isEmpty(): boolean {
    return this.#roots.size === 0;
  }

  /** Adds the roots of a PEM bundle. Malformed ones are left out, because they cannot have issued anything. */
  add(bundle: string): void {
    for (const der of pemToDer(bundle)) {
      const name = rootRevocationName(certificateFingerprint(der));
      const root = this.#roots.has(name) ? undefined : parse(der);
      if (root === undefined) continue;
      this.#roots.set(name, root);
      this.#issuers = new BoundedMap(MAX_CERTIFICATES);
    }
  }

  /** Returns the revocation name of the root that signed the certificate, ignoring validity periods. */
  findIssuer(der: Uint8Array | undefined): string | undefined {
    if (der === undefined || this.isEmpty) return undefined;
    const key = certificateFingerprint(der);
    let issuer = this.#issuers.get(key);
    if (issuer === undefined) {
      const certificate = parse(der);
      issuer = this.findSigner((root) => certificate?.verify(root.publicKey) === true) ?? '';
      this.#issuers.set(key, issuer);
    }
    return issuer || undefined;
  }

  /** Returns the revocation name of the first root for which `hasSigned` holds. */
  findSigner(hasSigned: (root: X509Certificate) => boolean): string | undefined {
    return [...this.#roots].find(([, root]) => hasSigned(root))?.[0];
  }
}

function parse(der: Uint8Array): X509Certificate | undefined {
  try {
    return new X509Certificate(der);
  } catch {
    return undefined;
  }
}
