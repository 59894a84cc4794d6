/** A delegated login in the environment is the only login that a command may use. `selectLogin` applies this rule. */
import { join, resolve } from 'node:path';
import { KeyFileError, certificateFingerprint, pemToDer, readIdentityMetadata } from '@xylem/pki';
import { expandHome } from '@xylem/platform/home';
import { readForeignFile } from '@xylem/platform';
import { variable } from '../terminal/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { isSamePath, peekSettings } from './client-file.ts';

/**
 * Set by `xylem delegate -- command`. This variable confines the command to the delegated login, even after that login
 * is deleted or XYLEM_IDENTITY_DIR is changed.
 */
export const DELEGATED_VARIABLE = '_XYLEM_DELEGATED';

export interface DelegatedLogin {
  readonly directory: string;
  /** The environment variable that selects the login. */
  readonly source: string;
}

export function findDelegatedLogin(): DelegatedLogin | undefined {
  for (const source of [DELEGATED_VARIABLE, 'XYLEM_IDENTITY_DIR', 'XYLEM_CONFIG']) {
    const value = variable(source);
    const path = value && source === 'XYLEM_CONFIG' ? peekSettings(expandHome(value)).identityDir : value;
    if (path === undefined) continue;
    const directory = resolve(expandHome(path));
    return source === DELEGATED_VARIABLE || holdsDelegatedLogin(directory) ? { directory, source } : undefined;
  }
  return undefined;
}

export function holdsDelegatedLogin(directory: string): boolean {
  try {
    return readIdentityMetadata(directory)?.identity.startsWith('delegate/') === true;
  } catch (error) {
    // The variables may name a service's directory, which this account cannot read.
    if (error instanceof KeyFileError) return false;
    throw error;
  }
}

/** @param refused The refused action, such as `use profile staging`. */
export function delegatedLoginError(
  { directory, source }: DelegatedLogin,
  refused: string,
  remedy = source === DELEGATED_VARIABLE ? 'run this command outside xylem delegate' : `first unset ${source}`,
): CommandError {
  const cause = `only the delegated login in ${directory} may be used here`;
  return new CommandError(STATUS.denied, `cannot ${refused}, because ${cause}; ${remedy}`);
}

/** Throws a CommandError if the environment selects a delegated login and `directory` is not that login's directory. */
export function assertMayOpen(directory: string, remedy?: string): void {
  const delegated = findDelegatedLogin();
  if (delegated !== undefined && !isSamePath(directory, delegated.directory))
    throw delegatedLoginError(delegated, `use the credentials in ${directory}`, remedy);
}

/** Reports whether the logins in two directories belong to one deployment. */
export function shareRootCertificate(first: string, second: string): boolean {
  const readRoots = (directory: string): readonly string[] =>
    pemToDer(readForeignFile(join(directory, 'ca.pem')) ?? '').map((der) => certificateFingerprint(der));
  return readRoots(first).some((root) => readRoots(second).includes(root));
}
