import {
  describeIdentity,
  parseIdentity,
  pemToDer,
  readUriSansFromPem,
  verifyCertificate,
  fileTlsSource,
} from '@xylem/pki';
import type { Identity, TlsFiles, TlsMaterial } from '@xylem/pki';
import { CredentialError } from './credentials.ts';
import type { AutoRenewingIdentity } from './auto-renewing-identity.ts';

/** The certificate of a running service, whether it joined by token or reads PEM files. */
export type ServiceCredentials = Pick<
  AutoRenewingIdentity,
  'current' | 'onChange' | 'notAfterMs' | 'trustChanged' | 'renewThrough' | 'close'
>;

export type FileCredentialEvent =
  | { readonly kind: 'reloaded'; readonly notAfterMs: number }
  /** The files changed and are unusable; the previous certificate stays in use. */
  | { readonly kind: 'reload-failed'; readonly detail: string }
  /** The certificate is in use, but peers that trust the same CAs may reject it. */
  | { readonly kind: 'untrusted'; readonly detail: string };

export interface FileCredentialOptions {
  readonly files: TlsFiles;
  readonly domain: string;
  /** The identity that the configuration expects. */
  readonly identity: Identity;
  readonly onEvent: (event: FileCredentialEvent) => void;
}

/**
 * Opens PEM files that an external CA issues and renews (`tls.*`), and reloads them when they change. Throws a
 * KeyFileError for unusable files and a CredentialError for the certificate of another identity.
 */
export function openFileCredentials(options: FileCredentialOptions): ServiceCredentials {
  const { files, onEvent } = options;
  const source = fileTlsSource(files, {
    onProblem: ({ message }) => onEvent({ kind: 'reload-failed', detail: message }),
  });
  const mismatch = identityProblem(source.current(), options);
  if (mismatch !== undefined) {
    source.close();
    throw new CredentialError(mismatch);
  }
  const check = (material: TlsMaterial): void => {
    const detail = identityProblem(material, options) ?? trustProblem(material, options);
    if (detail !== undefined) onEvent({ kind: 'untrusted', detail });
  };
  check(source.current());
  source.onChange((material) => {
    onEvent({ kind: 'reloaded', notAfterMs: source.notAfterMs() });
    check(material);
  });
  // Renewal is the external CA's job.
  return { ...source, trustChanged: () => undefined, renewThrough: () => undefined };
}

function identityProblem(
  { cert }: TlsMaterial,
  { files, domain, identity }: FileCredentialOptions,
): string | undefined {
  const uris = readUriSansFromPem(cert);
  const found = 'kind' in uris ? uris : parseIdentity(uris, domain);
  if (found.kind === 'problem') return `tls.cert: ${files.cert} is unusable: ${found.detail}`;
  const [actual, expected] = [describeIdentity(found), describeIdentity(identity)];
  if (actual === expected) return undefined;
  return `tls.cert: ${files.cert} belongs to ${actual}, but the configuration specifies ${expected}; correct the name or the path`;
}

function trustProblem(
  { ca, cert }: TlsMaterial,
  { files, domain, identity }: FileCredentialOptions,
): string | undefined {
  const eku = identity.kind === 'agent' ? 'client' : 'server';
  const verdict = verifyCertificate(pemToDer(cert)[0], ca, Date.now(), { domain, eku });
  if (verdict.kind !== 'problem') return undefined;
  return `tls.cert: ${files.cert}: ${verdict.detail}; use a valid ECDSA P-256 certificate, and list its issuing CA (including any intermediate CA) in ${files.ca}`;
}
