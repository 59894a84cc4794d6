/**
 * A CA that exists only in this process, and that the browsers of tests trust. After a certificate error, a browser neither
 * caches nor shares connections, so a test that ignored errors would miss what users see.
 */
import { hash, randomUUID, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CertificateForger } from './certificate-forger.ts';

const VALIDITY = { toS: 86_400 };

let authority: Promise<CertificateForger> | undefined;

function getAuthority(): Promise<CertificateForger> {
  return (authority ??= CertificateForger.withNewCa('CN=Browser tests', VALIDITY));
}

/** Returns the CA's certificate as PEM, for other programs that must trust it. */
export async function readTrustedCa(): Promise<string> {
  return (await getAuthority()).caPem;
}

/**
 * Writes a certificate chain that the browser trusts, and returns the paths as a root proxy's `web` takes them. Chromium
 * accepts the chain for any name, but shares a connection only between `hosts`.
 */
export async function writeTrustedCertificate(
  directory: string,
  hosts: readonly string[] = ['localhost', '127.0.0.1'],
): Promise<{ readonly cert: string; readonly key: string }> {
  const { cert, key } = await (await getAuthority()).sign({ uris: [], hosts, usage: 'server', ...VALIDITY });
  const stem = join(directory, `web-${randomUUID()}`);
  writeFileSync(`${stem}.pem`, cert);
  writeFileSync(`${stem}.key`, key, { mode: 0o600 });
  return { cert: `${stem}.pem`, key: `${stem}.key` };
}

/** Returns the flag that makes Chromium trust the CA, and any further certificates, as PEM. It needs `--user-data-dir`. */
export async function formatTrustFlag(...others: readonly string[]): Promise<string> {
  const keys = [await readTrustedCa(), ...others].map((pem) => new X509Certificate(pem).publicKey);
  const digests = keys.map((key) => hash('sha256', key.export({ type: 'spki', format: 'der' }), 'base64'));
  return `--ignore-certificate-errors-spki-list=${digests.join()}`;
}
