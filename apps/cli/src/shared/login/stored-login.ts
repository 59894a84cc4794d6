import { authenticate } from '@xylem/api';
import type { LoginProof } from '@xylem/api';
import { readHostPort } from '@xylem/net';
import { KeyFileError, hasIdentity, readIdentityDirectory } from '@xylem/pki';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { signWithRememberedKey } from './signing-key.ts';
import { changeProfiles } from './standard-directory.ts';

export interface StoredLoginFacts {
  readonly user: string;
  readonly cert: string;
  readonly issuedAtMs: number;
  readonly notAfterMs: number;
}

/** Returns the login in a directory, expired or not, or undefined if there is none or it cannot be read. */
export function readStoredLogin(directory: string): StoredLoginFacts | undefined {
  try {
    if (!hasIdentity(directory)) return undefined;
    const { facts, material } = readIdentityDirectory(directory);
    return { ...facts, user: facts.identity.replace(/^(?:user|delegate)\/([^/]+).*/, '$1'), cert: material.cert };
  } catch (error) {
    if (error instanceof KeyFileError) return undefined;
    throw error;
  }
}

/** Replaces the stored login with a new one of the same deployment. Rejects with an EnrolmentError or a KeyFileError. */
export async function renewLogin(
  config: ClientConfig,
  proof: LoginProof,
  warn: (problem: string) => void,
): Promise<void> {
  const { identityDir: directory, root, domain } = config;
  const addresses = root.map((address) => ({ ...readHostPort(address), via: proxyTo(address) }));
  const trust = readIdentityDirectory(directory).material.ca;
  const sign = signWithRememberedKey(directory, warn);
  const store = await authenticate({ directory, addresses, domain, trust, proof, sign });
  await changeProfiles(() => store(config.identityDir));
}
