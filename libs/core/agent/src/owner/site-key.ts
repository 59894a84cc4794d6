/** The files of the key with which a locked site proves itself to its users. */
import { createPrivateKey, createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { sshPublicKey } from '@xylem/pki';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';
import { parseRevokedKeys, parseSshKey } from '@xylem/pki/signers';
import type { SiteKey, SshKey } from '@xylem/pki/signers';

export interface StoredSiteKey {
  /** Undefined if the site has no key, or the key cannot be used. */
  readonly siteKey?: SiteKey;
  readonly problem?: string;
}

/** The names follow OpenSSH, so that `ssh-keygen -s CA -h site-key.pub` writes the certificate in the right place. */
export function locateSiteKey(identityDir: string): Readonly<Record<'key' | 'publicKey' | 'certificate', string>> {
  const key = join(identityDir, 'site-key');
  return { key, publicKey: `${key}.pub`, certificate: `${key}-cert.pub` };
}

/** Throws if the file does not hold a site's private key. */
export function readPrivateSiteKey(file: string): SiteKey {
  const privateKey = parsePrivateKey(readTextFile(file));
  if (privateKey?.asymmetricKeyType !== 'ed25519')
    throw new Error(`${file} is not a site key; use the file named site-key that xylem site lock has created`);
  return { privateKey, key: parseSshKey(sshPublicKey(createPublicKey(privateKey))) };
}

/** If only the certificate is unusable, returns the key together with the problem. */
export function readSiteKey(identityDir: string): StoredSiteKey {
  const files = locateSiteKey(identityDir);
  let siteKey: SiteKey | undefined;
  try {
    if (isMissingFile(files.key)) return {};
    siteKey = readPrivateSiteKey(files.key);
    if (isMissingFile(files.certificate)) return { siteKey };
    return { siteKey: { ...siteKey, key: readCertificate(files.certificate, siteKey.key) } };
  } catch (error) {
    return { ...(siteKey && { siteKey }), problem: `${errorMessage(error)}; users who pinned the site may be refused` };
  }
}

function parsePrivateKey(pem: string): KeyObject | undefined {
  try {
    return createPrivateKey(pem);
  } catch {
    return undefined;
  }
}

function readCertificate(file: string, own: SshKey): SshKey {
  const text = readTextFile(file);
  const remedy = `${file} is not a host certificate for the site's key; sign site-key.pub with: ssh-keygen -h -s CA`;
  try {
    const [certified] = parseRevokedKeys(text);
    if (certified?.certificate?.isUser === false && certified.plain.equals(own.plain)) return certified;
  } catch (cause) {
    throw new Error(remedy, { cause });
  }
  throw new Error(remedy);
}
