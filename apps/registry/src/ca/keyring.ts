import { createPrivateKey } from 'node:crypto';
import { activeRoot, trustPem, CertificateIssuer, derivedSecret } from '@xylem/trust/pki';
import type { TrustRecord, TrustRoot } from '@xylem/trust/pki';

/** What signs for the domain: the keys of its roots, which all registries have from the store. */
export class Keyring {
  readonly #domain: string;
  #trust: TrustRecord;
  #issuer: CertificateIssuer;

  constructor(domain: string, trust: TrustRecord) {
    this.#domain = domain;
    this.#trust = trust;
    this.#issuer = this.#issuerOf(trust);
  }

  /** Signs with the active root. Its `ca` is what the domain trusts now. */
  get issuer(): CertificateIssuer {
    return this.#issuer;
  }

  get trust(): TrustRecord {
    return this.#trust;
  }

  /** PEM of the root that certificates signed here lead to. */
  get rootPem(): string {
    return activeRoot(this.#trust).pem;
  }

  /** What all other keys come from, by root, the oldest first: those who know them have the whole of a rotation to learn the next. */
  get secrets(): readonly [Buffer, ...Buffer[]] {
    const [first = activeRoot(this.#trust), ...others] = this.#trust.roots;
    return [secretOf(first), ...others.map(secretOf)];
  }

  /** Signs by this trust from now on. */
  follow(trust: TrustRecord): void {
    this.#trust = trust;
    this.#issuer = this.#issuerOf(trust);
  }

  #issuerOf(trust: TrustRecord): CertificateIssuer {
    return new CertificateIssuer({ domain: this.#domain, root: activeRoot(trust), ca: trustPem(trust) });
  }
}

function secretOf({ key }: TrustRoot): Buffer {
  const { d = '' } = createPrivateKey(key).export({ format: 'jwk' });
  return derivedSecret(Buffer.from(d, 'base64url'), 'xylem-secrets');
}
