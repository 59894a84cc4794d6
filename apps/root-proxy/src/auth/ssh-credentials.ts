import { generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Target } from '@xylem/base';
import { HeadedSide } from '@xylem/connection';
import type { Side } from '@xylem/connection';
import { verifyHostKey } from '@xylem/trust/pki';
import type { carry } from '@xylem/wire';
import type { registry as wire } from '@xylem/wire/registry';

export interface SshCredentialProviderDeps {
  readonly domain: string;
  /** PEM of every root that is trusted now. */
  readonly trust: () => string;
  /** Asks the registry of the present session. Rejects with a StatusError. */
  readonly ask: (request: wire.GetSshCertificateRequest, deadlineMs: number) => Promise<wire.GetSshCertificateResponse>;
}

/** For one login at one node, within five minutes. */
export interface SshUserCredential {
  /** P-256. */
  readonly key: KeyObject;
  /** As on the wire of SSH; empty where the policy gives the user no login there. */
  readonly certificate: Buffer;
  /** Names that the user may log in as. */
  readonly logins: readonly string[];
  /** Why there are none; empty when there are. */
  readonly denial: string;
}

const ANSWER_MS = 5_000;

/** What an SSH client needs that this root proxy runs for a user who is connected here. Nothing of it is written to a disk. */
export class SshCredentialProvider {
  readonly #deps: SshCredentialProviderDeps;

  constructor(deps: SshCredentialProviderDeps) {
    this.#deps = deps;
  }

  /** A new key with its certificate. Rejects with a StatusError. @param accessToken As the user showed it. */
  async login(accessToken: string, target: Target): Promise<SshUserCredential> {
    const { publicKey, privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const request = { accessToken, target, key: publicKey.export({ type: 'spki', format: 'der' }) };
    const { certificate, logins, denial } = await this.#deps.ask(request, ANSWER_MS);
    return { key, certificate: Buffer.from(certificate.split(' ')[1] ?? '', 'base64'), logins, denial };
  }

  /**
   * The node's side of a connection whose request had `wantsHostKey`.
   *
   * @param take Told the host key that the server has to prove, before the server says anything.
   */
  server(node: Side, { signature }: carry.UserRequest, target: Target, take: (hostKey: Buffer) => void): Side {
    const { domain, trust } = this.#deps;
    return new HeadedSide(node, (message) => {
      const dial = { ...target, nonce: signature?.nonce ?? new Uint8Array() };
      const key = verifyHostKey(message, trust(), domain, dial);
      if (typeof key === 'string') return key;
      take(key);
      return undefined;
    });
  }
}
