// This import must come first: @peculiar/x509 needs its side effect in order to load.
import 'reflect-metadata';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';
import type { JsonGeneralNames } from '@peculiar/x509';
import {
  KEY_ALGORITHM,
  exportPrivateKey,
  generateKeyPair,
  makeRootCertificate,
  computeValidity,
} from '../certificates/x509.ts';
import type { CaSigner } from '../certificates/x509.ts';

const DOMAIN = 'xylem.internal';

const HOUR_MS = 3_600_000;

/** Certificate fields to override. The defaults match a real agent certificate. */
export interface ForgeOptions {
  readonly names?: JsonGeneralNames;
  readonly ca?: boolean;
  readonly usages?: ExtendedKeyUsage[];
  readonly from?: number;
  readonly to?: number;
}

export interface ForgedEndEntity {
  readonly der: Uint8Array;
  /** PKCS #8 PEM. */
  readonly key: string;
}

/** Creates an arbitrary end-entity certificate, as anyone with the CA key could. */
export async function forge(signer: CaSigner, options: ForgeOptions = {}): Promise<ForgedEndEntity> {
  const keys = await generateKeyPair();
  const now = Date.now();
  const { names = [{ type: 'url', value: `spiffe://${DOMAIN}/leaf/berlin/agent/a1` }] } = options;
  const { ca = false, usages = [ExtendedKeyUsage.clientAuth] } = options;
  const certificate = await X509CertificateGenerator.create({
    subject: [{ CN: ['xylem'] }],
    issuer: signer.certificate.subjectName,
    publicKey: keys.publicKey,
    signingKey: signer.privateKey,
    notBefore: new Date(options.from ?? now - HOUR_MS),
    notAfter: new Date(options.to ?? now + HOUR_MS),
    signingAlgorithm: KEY_ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(ca, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature | (ca ? KeyUsageFlags.keyCertSign : 0), true),
      new ExtendedKeyUsageExtension(usages),
      new SubjectAlternativeNameExtension(names),
    ],
  });
  return { der: new Uint8Array(certificate.rawData), key: exportPrivateKey(keys.privateKey) };
}

/** Creates a root CA that is valid for ten hours. */
export async function forgeRoot(): Promise<CaSigner> {
  const keys = await generateKeyPair();
  const certificate = await makeRootCertificate('root', keys, computeValidity(Date.now(), 10 * HOUR_MS));
  return { certificate, privateKey: keys.privateKey };
}
