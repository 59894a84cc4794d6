/** Tells an agent whether the users for whom it created Unix accounts are active, disabled or removed. */
import type { SshAccountsRequest } from '@xylem/api';
import { signAccountStates, SshNodeAuthority } from '@xylem/pki';
import type { SignedAccountStates } from '@xylem/pki';
import type { Subject } from '@xylem/policy';
import type { SshServices } from './services.ts';

/**
 * Returns the signed states of the accounts. Rejects if this registry's data may be stale, because agents lock accounts
 * based on the answer.
 */
export async function describeAccounts(
  leaf: string,
  { node, accounts }: SshAccountsRequest,
  services: SshServices,
): Promise<SignedAccountStates> {
  const { standings, activePolicy, sshSecrets } = services;
  await standings.requireCurrent();
  const listHolders = activePolicy.decisions.findAccountHolders({ leaf, node });
  const states = {
    node: `${node}.${leaf}`,
    issuedAtMs: Date.now(),
    accounts: accounts.flatMap((account) => {
      const standing = standings.describe(account.user);
      if (standing === undefined) return [];
      return { ...account, ...standing, isShared: isShared(account, listHolders(account.login), services) };
    }),
  };
  return signAccountStates(
    states,
    sshSecrets.ofSite(leaf).map((secret) => new SshNodeAuthority(secret, states.node)),
  );
}

function isShared(
  { login, user }: SshAccountsRequest['accounts'][number],
  holders: readonly Subject[],
  { standings, activePolicy }: SshServices,
): boolean {
  // A rule for a group makes the account shared even while the group has no other member, because adding a member later
  // would not unlock the account.
  const isOther = (holder: Subject): boolean =>
    holder.kind !== 'user' || (holder.user !== user && !standings.isDeactivated(holder.user));
  if (holders.some(isOther)) return true;
  const listing = [...activePolicy.rules.userLogins].filter(([, logins]) => logins.includes(login));
  // Count only users who already existed when the account's user left. A user added later does not share the account.
  return [login, ...listing.map(([name]) => name)].some(
    (name) => name !== user && standings.predatesDeparture(name, user),
  );
}
