import { generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Target } from '@xylem/base';
import { PreambleEndpoint } from '@xylem/connection';
import type { Endpoint } from '@xylem/connection';
import { verifyHostKey } from '@xylem/pki';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';

export interface SshCredentialProviderDeps {
  readonly domain: string;
  /** Returns the currently trusted CA certificates as PEM. */
  readonly trust: () => string;
  /** Requests a certificate from the current registry. Rejects with a StatusError. */
  readonly fetchCertificate: (
    request: wire.GetSshCertificateRequest,
    deadlineMs: number,
  ) => Promise<wire.GetSshCertificateResponse>;
}

/** A credential for one login on one node, valid for five minutes. */
export interface SshUserCredential {
  /** P-256 private key. */
  readonly key: KeyObject;
  /** The certificate in SSH wire format, or empty if the policy grants the user no login on the node. */
  readonly certificate: Buffer;
  /** Names that the user may log in as. */
  readonly logins: readonly string[];
  /** Explains why the policy grants no login. Set only if `logins` is empty. */
  readonly denial: string;
}

const ANSWER_MS = 5_000;

/**
 * Provides the keys, certificates and host key checks with which the root proxy logs in for a user. Nothing is written
 * to disk.
 */
export class SshCredentialProvider {
  readonly #deps: SshCredentialProviderDeps;

  constructor(deps: SshCredentialProviderDeps) {
    this.#deps = deps;
  }

  /** Generates a key and requests a certificate for it with the user's access token. Rejects with a StatusError. */
  async login(accessToken: string, target: Target): Promise<SshUserCredential> {
    const { publicKey, privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const request = { accessToken, target, key: publicKey.export({ type: 'spki', format: 'der' }) };
    const { certificate, logins, denial } = await this.#deps.fetchCertificate(request, ANSWER_MS);
    return { key, certificate: Buffer.from(certificate.split(' ')[1] ?? '', 'base64'), logins, denial };
  }

  /**
   * Wraps the node side of a connection that was requested with `wantsHostKey`.
   *
   * @param take Called with the expected host key before any data from the server is delivered.
   */
  server(node: Endpoint, { signature }: carry.UserRequest, target: Target, take: (hostKey: Buffer) => void): Endpoint {
    const { domain, trust } = this.#deps;
    return new PreambleEndpoint(node, (message) => {
      const dial = { ...target, nonce: signature?.nonce ?? new Uint8Array() };
      const key = verifyHostKey(message, trust(), domain, dial);
      if (typeof key === 'string') return key;
      take(key);
      return undefined;
    });
  }
}
