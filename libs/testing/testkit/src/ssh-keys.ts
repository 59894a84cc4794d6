import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The software FIDO authenticator of Debian's openssh-tests. */
export const FIDO_PROVIDER = '/usr/lib/openssh/regress/misc/sk-dummy/sk-dummy.so';

/** A temporary directory of keys, certificates and signatures that the real `ssh-keygen` makes. */
export class SshKeys {
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-keys-'));

  /** Runs `ssh-keygen` in the directory. Throws if it fails. */
  run(args: readonly string[], input = ''): string {
    const options = { cwd: this.directory, input, encoding: 'utf8', stdio: 'pipe' } as const;
    return execFileSync(
      'env',
      ['SSH_AUTH_SOCK=', `SSH_SK_PROVIDER=${FIDO_PROVIDER}`, 'ssh-keygen', '-q', ...args],
      options,
    );
  }

  /** Creates a key, by default Ed25519, and returns its public half as one line. */
  create(name: string, ...flags: readonly string[]): string {
    this.run(['-t', 'ed25519', '-N', '', '-C', name, '-f', name, ...flags]);
    return readFileSync(this.path(`${name}.pub`), 'utf8').trim();
  }

  sign(name: string, namespace: string, message: string, ...flags: readonly string[]): string {
    return this.run(['-Y', 'sign', '-n', namespace, '-f', name, ...flags], message);
  }

  /** Writes a file and returns its path. */
  write(name: string, content: string | Buffer): string {
    writeFileSync(this.path(name), content);
    return this.path(name);
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  close(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
