/** The switch and the lock of berlin, and the SSH keys that sign logins. */
import { existsSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { LoginSigner } from '@xylem/api';
import { writeCertificateFile } from '@xylem/pki';
import { LOGIN_NAMESPACE, formatSignedLogin } from '@xylem/pki/signers';
import { SshKeys } from '@xylem/testkit';
import type { OwnerConditions } from '../oracle/state.ts';
import { SIGNING_KEYS } from '../oracle/world.ts';
import type { SigningKey } from '../oracle/world.ts';

export class SiteOwner {
  /** The `lock` section of the agent's configuration. */
  lock: object | undefined;
  readonly #keys = new SshKeys();
  readonly #lines = new Map(SIGNING_KEYS.map((name) => [name, `* ${this.#keys.create(name)}\n`]));

  signWith(key: SigningKey): LoginSigner {
    return (login) => Promise.resolve(this.#keys.sign(key, LOGIN_NAMESPACE, formatSignedLogin(login)));
  }

  /** Writes the files, each in one step, because a sequence of commands would pass through states that cut more. */
  write(agentDirectory: string, { openOnly, lockedTo }: OwnerConditions): void {
    const file = join(agentDirectory, 'site-closed');
    if (openOnly === undefined) rmSync(file, { force: true });
    else writeCertificateFile(file, JSON.stringify({ open: openOnly.map((node) => ({ node })) }));
    const signersFile = this.#keys.path('signers');
    if (lockedTo !== undefined) writeCertificateFile(signersFile, lockedTo.map((key) => this.#lines.get(key)).join(''));
    this.lock = lockedTo && { signersFile, nodes: ['db'] };
    const link = join(agentDirectory, 'leaf-agent.yaml');
    if (!existsSync(link)) symlinkSync(`${agentDirectory}.yaml`, link);
  }

  close(): void {
    this.#keys.close();
  }
}
