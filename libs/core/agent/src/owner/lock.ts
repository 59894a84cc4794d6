/** The files of a site's lock. */
import { errorMessage } from '@xylem/base';
import { readTextFile } from '@xylem/pki';
import { parseAllowedSigners, parseRevokedKeys } from '@xylem/pki/signers';
import type { SignerList } from '@xylem/pki/signers';

/** The `lock` section of the configuration. */
export interface LockSettings {
  readonly signersFile: string;
  readonly revokedKeysFile?: string | undefined;
  readonly touchRequired?: boolean | undefined;
  readonly nodes?: readonly string[] | undefined;
}

export interface SiteLock extends SignerList {
  /** Set if a file cannot be understood. The list of signers is empty then. */
  readonly problem?: string;
}

export function readLock({ signersFile, revokedKeysFile, touchRequired }: LockSettings): SiteLock {
  try {
    const revoked = revokedKeysFile === undefined ? [] : parseFile(revokedKeysFile, parseRevokedKeys);
    return { signers: parseFile(signersFile, parseAllowedSigners), revoked, touchRequired };
  } catch (error) {
    return { signers: [], revoked: [], problem: errorMessage(error) };
  }
}

function parseFile<Result>(file: string, parse: (text: string) => Result): Result {
  const text = readTextFile(file);
  try {
    return parse(text);
  } catch (cause) {
    throw new Error(`${file}, ${errorMessage(cause)}`, { cause });
  }
}
