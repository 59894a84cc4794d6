import { join } from 'node:path';
import {
  CertificateIssuer,
  createRootCa,
  pemToDer,
  describeIdentity,
  installIssuedCertificate,
  memoryTlsSource,
} from '@xylem/pki';
import type { Identity, RootKey, TlsMaterial, TlsSource } from '@xylem/pki';

const HOUR_MS = 3_600_000;
export const DOMAIN = 'xylem.internal';

/** A test CA and the credentials that it issues. */
export class Credentials {
  readonly authority: CertificateIssuer;
  readonly root: RootKey;
  /** Lifetime of the certificates that are issued from now on. */
  ttlMs = HOUR_MS;

  private constructor(root: RootKey) {
    this.root = root;
    this.authority = new CertificateIssuer({ domain: DOMAIN, root });
  }

  static async create(): Promise<Credentials> {
    return new Credentials(await createRootCa(DOMAIN));
  }

  async material(identity: Identity): Promise<TlsMaterial> {
    const { ca, cert, key } = await this.authority.issue(identity, this.ttlMs);
    return { ca, cert, key: key.reveal() };
  }

  /** Issues a certificate and returns it as DER. */
  async chain(identity: Identity): Promise<readonly Uint8Array[]> {
    return pemToDer((await this.material(identity)).cert);
  }

  async source(identity: Identity): Promise<TlsSource> {
    return memoryTlsSource(await this.material(identity));
  }

  identityDirectory(identity: Identity, tempDir: string): string {
    return join(tempDir, describeIdentity(identity).replaceAll(/[^a-z0-9]/g, '-'));
  }

  /** Installs an identity in a new directory under `folder` and returns that directory. */
  async install(identity: Identity, tempDir: string): Promise<{ readonly dir: string }> {
    const dir = this.identityDirectory(identity, tempDir);
    const enrol = [{ host: '127.0.0.1', port: 1 }];
    installIssuedCertificate(dir, identity, await this.authority.issue(identity, this.ttlMs), {
      domain: DOMAIN,
      trustGeneration: 1,
      enrol,
    });
    return { dir };
  }
}
