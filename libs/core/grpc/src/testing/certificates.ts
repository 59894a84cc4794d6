import { webcrypto } from 'node:crypto';
import 'reflect-metadata';
import * as x509 from '@peculiar/x509';
import type { TlsMaterial, TlsSource } from '@xylem/pki';

/** Certificates for this package's tests. Production certificates come from @xylem/pki. */

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
const DAY_MS = 86_400_000;

export interface CertificateRequest {
  readonly uris?: readonly string[];
  readonly dns?: readonly string[];
  readonly ips?: readonly string[];
  readonly validFrom?: Date;
  readonly validTo?: Date;
}

export interface TestAuthority {
  readonly pem: string;
  readonly subject: string;
  readonly signingKey: webcrypto.CryptoKey;
  issue(request: CertificateRequest): Promise<TlsMaterial>;
}

let serial = 1;
const nextSerial = (): string => (serial++).toString(16).padStart(8, '0');

function pemOfKey(der: ArrayBuffer): string {
  return `-----BEGIN PRIVATE KEY-----\n${Buffer.from(der).toString('base64')}\n-----END PRIVATE KEY-----\n`;
}

/** Creates a root, or an intermediate CA if it has a parent. */
export async function makeAuthority(
  name = `test CA ${serial}`,
  { parent, validTo }: { readonly parent?: TestAuthority; readonly validTo?: Date } = {},
): Promise<TestAuthority> {
  x509.cryptoProvider.set(webcrypto);
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const ca = await x509.X509CertificateGenerator.create({
    serialNumber: nextSerial(),
    subject: `CN=${name}`,
    issuer: parent?.subject ?? `CN=${name}`,
    notBefore: new Date(Date.now() - DAY_MS),
    notAfter: validTo ?? new Date(Date.now() + DAY_MS),
    signingAlgorithm: ALGORITHM,
    publicKey: keys.publicKey,
    signingKey: parent?.signingKey ?? keys.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(true, 1, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ],
  });
  const pem = ca.toString('pem');
  const issue = async (request: CertificateRequest): Promise<TlsMaterial> => {
    const subject = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
    const names = [
      ...(request.uris ?? []).map((value) => ({ type: 'url' as const, value })),
      ...(request.dns ?? []).map((value) => ({ type: 'dns' as const, value })),
      ...(request.ips ?? []).map((value) => ({ type: 'ip' as const, value })),
    ];
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber: nextSerial(),
      issuer: ca.subject,
      notBefore: request.validFrom ?? new Date(Date.now() - DAY_MS),
      notAfter: request.validTo ?? new Date(Date.now() + DAY_MS),
      signingAlgorithm: ALGORITHM,
      publicKey: subject.publicKey,
      signingKey: keys.privateKey,
      extensions: [
        new x509.SubjectAlternativeNameExtension(names, true),
        new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      ],
    });
    const key = pemOfKey(await webcrypto.subtle.exportKey('pkcs8', subject.privateKey));
    if (parent !== undefined) return { ca: parent.pem, cert: `${certificate.toString('pem')}\n${pem}`, key };
    return { ca: pem, cert: certificate.toString('pem'), key };
  };
  return { pem, subject: ca.subject, signingKey: keys.privateKey, issue };
}

export interface RenewableSource extends TlsSource {
  renew(material: TlsMaterial): void;
}

export function createRenewableSource(material: TlsMaterial): RenewableSource {
  let current = material;
  const listeners = new Set<(material: TlsMaterial) => void>();
  return {
    current: () => current,
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    renew(next) {
      current = next;
      for (const listener of listeners) listener(next);
    },
  };
}
