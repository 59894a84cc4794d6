/** The files of a site's lock. */
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';
import { expandHome } from '@xylem/platform/home';
import { parseAllowedSigners, parseRevokedKeys } from '@xylem/pki/signers';
import type { SignerList } from '@xylem/pki/signers';

export interface LockSettings {
  readonly signersFile: string;
  readonly revokedKeysFile?: string | undefined;
  readonly touchRequired?: boolean | undefined;
  readonly nodes?: readonly string[] | undefined;
}

export interface SiteLock extends SignerList {
  /** Set if a file is missing, unreadable or malformed. The list of signers is then empty. */
  readonly problem?: string;
}

export const REVOKED_REMEDY =
  'restore the file, or start a new list, which may be empty, with: xylem site lock --revoked FILE';
const SIGNERS_REMEDY = 'restore the file, or run: xylem site lock --signers FILE';

/** Returns the list of revoked keys that applies whenever it exists, even if there is no lock or the lock names another. */
export function locateRevokedKeys(identityDir: string): string {
  return join(expandHome(identityDir), 'revoked_keys');
}

function readRevokedKeys(identityDir: string, configured?: string): SignerList['revoked'] {
  const standard = locateRevokedKeys(identityDir);
  const files = new Set([configured ?? [], isMissingFile(standard) ? [] : standard].flat());
  const keys = [...files].flatMap((file) => parseFile(file, parseRevokedKeys, REVOKED_REMEDY));
  return [...new Map(keys.map((key) => [key.blob.toString('base64'), key])).values()];
}

export function readLock({ signersFile, revokedKeysFile, touchRequired }: LockSettings, identityDir: string): SiteLock {
  try {
    const revoked = readRevokedKeys(identityDir, revokedKeysFile);
    return { signers: parseFile(signersFile, parseAllowedSigners, SIGNERS_REMEDY), revoked, touchRequired };
  } catch (error) {
    return { signers: [], revoked: [], problem: errorMessage(error) };
  }
}

export function readUpgradeSigners(file: string, identityDir: string): SiteLock {
  try {
    return { signers: parseAllowedSigners(readTextFile(file)), revoked: readRevokedKeys(identityDir) };
  } catch (error) {
    return {
      signers: [],
      revoked: [],
      problem: `upgrade.signersFile: ${errorMessage(error)}; upgrades are refused until you correct it`,
    };
  }
}

function parseFile<Result>(file: string, parse: (text: string) => Result, ifMissing: string): Result {
  if (isMissingFile(file))
    throw new Error(`${file} cannot be read: no such file, so locked nodes refuse everyone; ${ifMissing}`);
  const text = readTextFile(file);
  try {
    return parse(text);
  } catch (cause) {
    throw new Error(`${file}, ${errorMessage(cause)}`, { cause });
  }
}
