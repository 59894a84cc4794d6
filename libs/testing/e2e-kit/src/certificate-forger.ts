// This side-effect import must come first, because @peculiar/x509 does not load without it.
import 'reflect-metadata';
import { webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
  cryptoProvider,
} from '@peculiar/x509';
import { readRootCa } from '@xylem/testkit/authority';

/** A certificate chain and its private key, in PEM format. */
export interface CertificateAndKey {
  readonly cert: string;
  readonly key: string;
}

export interface ForgedCertificateOptions {
  readonly uris: readonly string[];
  /** DNS names and IP addresses. */
  readonly hosts?: readonly string[];
  /** Defaults to CN=xylem. */
  readonly subject?: string;
  /** Whether to set CA:TRUE. Defaults to false. */
  readonly isCa?: boolean;
  /** Extended key usage. Defaults to `client`. */
  readonly usage?: keyof typeof USAGES;
  /** The validity period in seconds relative to now. It defaults to one hour before and one hour after. */
  readonly fromS?: number;
  readonly toS?: number;
}

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
const USAGES = { client: ExtendedKeyUsage.clientAuth, server: ExtendedKeyUsage.serverAuth } as const;
const HOUR_S = 3_600;
const MS_PER_SECOND = 1_000;

/** Signs arbitrary certificates with either the deployment's CA key or an untrusted one. */
export class CertificateForger {
  readonly #issuer: string;
  readonly #caPem: string;
  readonly #key: webcrypto.CryptoKey;

  private constructor(issuer: string, caPem: string, key: webcrypto.CryptoKey) {
    this.#issuer = issuer;
    this.#caPem = caPem;
    this.#key = key;
  }

  /** Returns a forger that signs with the trusted root CA from the registry's store. */
  static async fromStore(endpoint: string): Promise<CertificateForger> {
    cryptoProvider.set(webcrypto);
    const root = await readRootCa({ endpoints: [endpoint] });
    if (root === undefined) throw new Error('no registry has initialised this store');
    const der = Buffer.from(root.key.replaceAll(/-----[A-Z ]+-----|\s/g, ''), 'base64');
    const key = await webcrypto.subtle.importKey('pkcs8', der, ALGORITHM, false, ['sign']);
    return new CertificateForger(new X509Certificate(root.pem).subject, root.pem, key);
  }

  /** Returns a forger whose CA has the same name as that of `like` but a different key. */
  static withUntrustedCa(like: CertificateForger): Promise<CertificateForger> {
    return CertificateForger.withNewCa(like.#issuer);
  }

  static async withNewCa(
    name: string,
    validity: Pick<ForgedCertificateOptions, 'toS'> = {},
  ): Promise<CertificateForger> {
    const keys = await newKeys();
    const certificate = await X509CertificateGenerator.createSelfSigned({
      name,
      keys,
      ...lifetime(validity),
      signingAlgorithm: ALGORITHM,
      extensions: [
        new BasicConstraintsExtension(true, 1, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign, true),
      ],
    });
    return new CertificateForger(name, certificate.toString('pem'), keys.privateKey);
  }

  get caPem(): string {
    return this.#caPem;
  }

  async sign(options: ForgedCertificateOptions): Promise<CertificateAndKey> {
    const keys = await newKeys();
    const certificate = await X509CertificateGenerator.create({
      subject: options.subject ?? 'CN=xylem',
      issuer: this.#issuer,
      publicKey: keys.publicKey,
      signingKey: this.#key,
      ...lifetime(options),
      signingAlgorithm: ALGORITHM,
      extensions: buildExtensions(options),
    });
    return { cert: `${certificate.toString('pem')}\n${this.#caPem}`, key: await exportPem(keys.privateKey) };
  }

  /** Creates a self-signed certificate. */
  static async selfSigned(options: ForgedCertificateOptions): Promise<CertificateAndKey> {
    const keys = await newKeys();
    const certificate = await X509CertificateGenerator.createSelfSigned({
      name: options.subject ?? 'CN=xylem',
      keys,
      ...lifetime(options),
      signingAlgorithm: ALGORITHM,
      extensions: buildExtensions(options),
    });
    return { cert: certificate.toString('pem'), key: await exportPem(keys.privateKey) };
  }
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
}

function buildExtensions({ uris, hosts = [], isCa = false, usage = 'client' }: ForgedCertificateOptions) {
  const flags = isCa ? KeyUsageFlags.keyCertSign | KeyUsageFlags.digitalSignature : KeyUsageFlags.digitalSignature;
  return [
    new BasicConstraintsExtension(isCa, undefined, true),
    new KeyUsagesExtension(flags, true),
    new ExtendedKeyUsageExtension([USAGES[usage]]),
    new SubjectAlternativeNameExtension([
      ...uris.map((value) => ({ type: 'url' as const, value })),
      ...hosts.map((value) => ({ type: isIP(value) === 0 ? ('dns' as const) : ('ip' as const), value })),
    ]),
  ];
}

function lifetime({ fromS = -HOUR_S, toS = HOUR_S }: Pick<ForgedCertificateOptions, 'fromS' | 'toS'>) {
  const now = Date.now();
  return { notBefore: new Date(now + fromS * MS_PER_SECOND), notAfter: new Date(now + toS * MS_PER_SECOND) };
}

async function exportPem(key: webcrypto.CryptoKey): Promise<string> {
  const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', key)).toString('base64');
  return `-----BEGIN PRIVATE KEY-----\n${der}\n-----END PRIVATE KEY-----\n`;
}
