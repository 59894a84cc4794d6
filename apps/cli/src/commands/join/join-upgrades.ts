/** The options of `xylem join` that let administrators upgrade the agent. */
import { join } from 'node:path';
import { errorMessage } from '@xylem/base';
import { RELEASE_NAMESPACE, isSignerUsable, parseAllowedSigners } from '@xylem/pki/signers';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { writeAgentFile } from '../../shared/host/site-files.ts';

export interface UpgradeFlags {
  readonly allowUpgrades?: boolean;
  readonly upgradeSigners?: string;
  /** The contents of that file, which are read before the token is spent. */
  readonly upgradeSignersText?: string | undefined;
}

export function readUpgradeSignersFlag(file: string | undefined): string | undefined {
  if (file === undefined) return undefined;
  const text = readInputFile(file);
  try {
    const list = { signers: parseAllowedSigners(text), revoked: [] };
    if (list.signers.some((signer) => isSignerUsable(list, signer, RELEASE_NAMESPACE, Date.now()))) return text;
    throw new Error(`no key may sign releases; write: NAME namespaces="${RELEASE_NAMESPACE}" KEY-TYPE KEY`);
  } catch (cause) {
    throw new CommandError(STATUS.usage, `${file}, ${errorMessage(cause)}; the token has not been used`, { cause });
  }
}

/** Returns the configuration's `upgrade` key, if the options change it. The signers of an earlier join are kept. */
export function configureUpgrades(
  directory: string,
  earlier: object | undefined,
  { allowUpgrades, upgradeSignersText }: UpgradeFlags,
): { readonly upgrade?: object } {
  const upgrade = { ...earlier, enabled: true };
  if (upgradeSignersText === undefined) return allowUpgrades === true ? { upgrade } : {};
  // Copy the file into the agent's directory, because its service may be unable to read the original.
  const signersFile = join(directory, 'upgrade_signers');
  writeAgentFile(signersFile, upgradeSignersText);
  return { upgrade: { ...upgrade, signersFile } };
}
