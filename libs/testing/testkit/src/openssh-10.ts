/** OpenSSH 10, for extended tests. Debian 12 ships 9.2, which lacks ML-KEM and PerSourcePenalties. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { installCondaPackage } from './external-programs.ts';

/** Absolute paths of the programs. Pass `sshd` to `startSshd` as its `program`. */
export interface OpenSsh10 {
  readonly ssh: string;
  readonly sshd: string;
  readonly sshKeyscan: string;
}

/** Installs OpenSSH 10 from conda-forge, unless it is already cached. */
export async function installOpenSsh10(): Promise<OpenSsh10> {
  const bin = await installCondaPackage('openssh=10.5p1');
  // When run as root, this build of sshd requires its privilege separation directory.
  if (process.getuid?.() === 0) mkdirSync('/var/empty', { recursive: true, mode: 0o755 });
  return { ssh: join(bin, 'ssh'), sshd: join(bin, 'sshd'), sshKeyscan: join(bin, 'ssh-keyscan') };
}
