/**
 * Creates the certificates of identities. Load this module on demand, like `x509.ts`. It uses the ASN.1 classes beneath
 * @peculiar/x509, because that library's generator parses each part again, which makes a renewal several times as slow.
 */
import { hash, randomBytes } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import * as asn1 from '@peculiar/asn1-x509';
import { identityUri } from './identity.ts';
import type { Identity } from './identity.ts';
import { exportSpki, signDer } from './keys.ts';
import { pemToDer } from './pem.ts';
import type { Validity } from './x509.ts';

/** What a root CA contributes to each certificate. */
export interface IssuingRoot {
  readonly key: KeyObject;
  readonly name: asn1.Name;
  readonly keyIdentifier: asn1.Extension;
  readonly notAfter: Date;
}

const SERIAL_BYTES = 16;
const ECDSA_WITH_SHA256 = new asn1.AlgorithmIdentifier({ algorithm: '1.2.840.10045.4.3.2' });
const COMMON_NAME = { type: '2.5.4.3', value: new asn1.AttributeValue({ printableString: 'xylem' }) };
/** The subject is a constant. Identity must only ever be read from the URI SAN. */
const SUBJECT = new asn1.Name([new asn1.RelativeDistinguishedName([new asn1.AttributeTypeAndValue(COMMON_NAME)])]);
const NOT_A_CA = extension(asn1.id_ce_basicConstraints, new asn1.BasicConstraints({ cA: false }), true);
const SIGNS_ONLY = extension(asn1.id_ce_keyUsage, new asn1.KeyUsage(asn1.KeyUsageFlags.digitalSignature), true);
const CLIENT = extension(asn1.id_ce_extKeyUsage, new asn1.ExtendedKeyUsage([asn1.id_kp_clientAuth]));
const SERVER_AND_CLIENT = extension(
  asn1.id_ce_extKeyUsage,
  new asn1.ExtendedKeyUsage([asn1.id_kp_serverAuth, asn1.id_kp_clientAuth]),
);

export function readIssuingRoot(pem: string, key: KeyObject): IssuingRoot {
  const [der = Buffer.alloc(0)] = pemToDer(pem);
  const { subject, subjectPublicKeyInfo, validity } = AsnConvert.parse(der, asn1.Certificate).tbsCertificate;
  const keyIdentifier = new asn1.KeyIdentifier(identifyKey(subjectPublicKeyInfo));
  return {
    key,
    name: subject,
    keyIdentifier: extension(asn1.id_ce_authorityKeyIdentifier, new asn1.AuthorityKeyIdentifier({ keyIdentifier })),
    notAfter: validity.notAfter.getTime(),
  };
}

/** Returns an end-entity certificate (DER) with the SANs and usages of docs/reference/protocol.md. */
export function makeIdentityCertificate(
  identity: Identity,
  domain: string,
  key: KeyObject,
  lifetime: Validity,
  root: IssuingRoot,
): Buffer {
  const subjectPublicKeyInfo = AsnConvert.parse(exportSpki(key), asn1.SubjectPublicKeyInfo);
  const hosts = dnsNames(identity, domain);
  const names = [
    { uniformResourceIdentifier: identityUri(identity, domain) },
    ...hosts.map((dNSName) => ({ dNSName })),
  ];
  const content = new asn1.TBSCertificate({
    version: asn1.Version.v3,
    // The first byte keeps the number positive and its encoding minimal.
    serialNumber: Uint8Array.of(1, ...randomBytes(SERIAL_BYTES)).buffer,
    signature: ECDSA_WITH_SHA256,
    issuer: root.name,
    validity: new asn1.Validity(lifetime),
    subject: SUBJECT,
    subjectPublicKeyInfo,
    extensions: new asn1.Extensions([
      NOT_A_CA,
      SIGNS_ONLY,
      hosts.length > 0 ? SERVER_AND_CLIENT : CLIENT,
      extension(asn1.id_ce_subjectAltName, new asn1.GeneralNames(names.map((name) => new asn1.GeneralName(name)))),
      extension(asn1.id_ce_subjectKeyIdentifier, new asn1.SubjectKeyIdentifier(identifyKey(subjectPublicKeyInfo))),
      root.keyIdentifier,
    ]),
  });
  return signDer(Buffer.from(AsnConvert.serialize(content)), root.key);
}

/** Returns the DNS SANs, which only servers have. They are used for TLS host name checks, never for authorisation. */
function dnsNames(identity: Identity, domain: string): readonly string[] {
  switch (identity.kind) {
    case 'proxy':
      return [`${identity.proxy}.${domain}`, domain];
    case 'registry':
      return [`registry.${domain}`, `enrol.${domain}`];
    case 'agent':
    case 'user':
    case 'delegate':
    case 'share':
      return [];
  }
}

/** The first method of RFC 5280, 4.2.1.2. */
function identifyKey({ subjectPublicKey }: asn1.SubjectPublicKeyInfo): Buffer {
  return hash('sha1', Buffer.from(subjectPublicKey), 'buffer');
}

function extension(extnID: string, value: object, critical = false): asn1.Extension {
  return new asn1.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });
}
