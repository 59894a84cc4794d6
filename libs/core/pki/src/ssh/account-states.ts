/**
 * A registry's statement about the users for whom a machine has created Unix accounts. It is signed with the node's SSH
 * CA, because that is the one key that the machine's root account has chosen to trust.
 */
import { parseJson } from '@xylem/base';
import * as z from 'zod';
import { ACCOUNT_STATES_CONTEXT } from './authority.ts';
import type { SshNodeAuthority } from './authority.ts';
import { isSignedByAuthority, listSshAuthorities } from './certificate.ts';

const accountState = z.object({
  login: z.string(),
  /** The user for whom the account was created. The next five fields describe whoever has that name now. */
  user: z.string(),
  /** `unknown` if the registry has no record of the name, for example after a restore. */
  status: z.enum(['active', 'disabled', 'removed', 'unknown']),
  /** Empty if the user has no record. */
  userId: z.string().regex(/^(?:[0-9a-f]{32})?$/),
  /** 0 if the time is not known. */
  createdAtMs: z.number(),
  /** Whether the registry knows of no earlier user of this name. */
  isFirstHolder: z.boolean().optional(),
  revokedBeforeMs: z.number(),
  /** Whether the policy or a user's record gives the account to somebody else too. */
  isShared: z.boolean(),
});
const accountStates = z.object({ node: z.string(), issuedAtMs: z.int(), accounts: z.array(accountState) });

export const signedAccountStatesSchema = z.object({ text: z.string(), signatures: z.array(z.base64()).max(4) });

export type AccountState = z.output<typeof accountState>;
export type AccountStates = z.output<typeof accountStates>;
export type SignedAccountStates = z.output<typeof signedAccountStatesSchema>;

/** @param authorities The CAs of the node. A machine may trust any of them. */
export function signAccountStates(
  states: AccountStates,
  authorities: readonly SshNodeAuthority[],
): SignedAccountStates {
  const text = JSON.stringify(states);
  return { text, signatures: authorities.map((authority) => authority.signAccountStates(text).toString('base64')) };
}

/**
 * Parses a statement, or returns undefined if it is malformed. Does not verify the signature, so use it only on a
 * response that came directly from a registry.
 */
export function readAccountStates({ text }: Pick<SignedAccountStates, 'text'>): AccountStates | undefined {
  return accountStates.safeParse(parseJson(text)).data;
}

/**
 * Returns the statement if it is signed by the CA of the node that it names, and otherwise undefined.
 *
 * @param authorities The contents of a `TrustedUserCAKeys` file.
 */
export function verifyAccountStates(
  { text, signatures }: SignedAccountStates,
  authorities: string,
): AccountStates | undefined {
  const data = readAccountStates({ text });
  const signed = Buffer.from(ACCOUNT_STATES_CONTEXT + text);
  const isSigned = listSshAuthorities(authorities).some(
    ({ node, key }) =>
      node === data?.node && signatures.some((each) => isSignedByAuthority(signed, key, Buffer.from(each, 'base64'))),
  );
  return isSigned ? data : undefined;
}
