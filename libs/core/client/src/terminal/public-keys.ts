import { formatSshPublicKey, parseSshPublicKeys } from '@xylem/base';
import { CommandError, STATUS } from './exit.ts';
import { readInputFile } from './text-file.ts';

/**
 * Reads every public SSH key in a file. The file is parsed locally, so that a private key given by mistake never leaves
 * this machine.
 */
export function readPublicKeys(file: string, flag = '--ssh-key'): readonly string[] {
  const parsed = parseSshPublicKeys(readInputFile(file));
  if (parsed.ok && parsed.keys.length > 0) return parsed.keys.map(formatSshPublicKey);
  const problem = parsed.ok ? 'no public SSH key found; use a file such as ~/.ssh/id_ed25519.pub' : parsed.problem;
  throw new CommandError(STATUS.usage, `invalid ${flag} ${file}: ${problem}`);
}
