import { createPrivateKey } from 'node:crypto';
import { activeRoot, trustPem, CertificateIssuer, deriveSecret } from '@xylem/pki';
import type { TrustRecord, TrustRoot } from '@xylem/pki';

/** Holds the CA's root keys, which all registries load from the store. */
export class Keyring {
  readonly #domain: string;
  #trust: TrustRecord;
  #issuer: CertificateIssuer;
  #secrets: readonly [Buffer, ...Buffer[]] | undefined;

  constructor(domain: string, trust: TrustRecord) {
    this.#domain = domain;
    this.#trust = trust;
    this.#issuer = this.#createIssuer(trust);
  }

  /** Signs with the active root. Its `ca` property holds all currently trusted roots. */
  get issuer(): CertificateIssuer {
    return this.#issuer;
  }

  get trust(): TrustRecord {
    return this.#trust;
  }

  /** The active root certificate in PEM format. */
  get rootPem(): string {
    return activeRoot(this.#trust).pem;
  }

  /**
   * One key-derivation secret per root certificate, oldest first. This order gives peers the whole CA rotation to learn
   * the keys derived from the new root.
   */
  get secrets(): readonly [Buffer, ...Buffer[]] {
    const [first = activeRoot(this.#trust), ...others] = this.#trust.roots;
    return (this.#secrets ??= [deriveRootSecret(first), ...others.map(deriveRootSecret)]);
  }

  follow(trust: TrustRecord): void {
    this.#secrets = undefined;
    this.#trust = trust;
    this.#issuer = this.#createIssuer(trust);
  }

  #createIssuer(trust: TrustRecord): CertificateIssuer {
    return new CertificateIssuer({ domain: this.#domain, root: activeRoot(trust), ca: trustPem(trust) });
  }
}

export function deriveRootSecret({ key }: TrustRoot): Buffer {
  const { d = '' } = createPrivateKey(key).export({ format: 'jwk' });
  return deriveSecret(Buffer.from(d, 'base64url'), 'xylem-secrets');
}
