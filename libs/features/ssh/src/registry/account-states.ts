/** Tells a machine what has become of the users for whom it created Unix accounts. */
import type { SshAccountsRequest } from '@xylem/api';
import { signAccountStates, SshNodeAuthority } from '@xylem/pki';
import type { SignedAccountStates } from '@xylem/pki';
import type { Subject } from '@xylem/policy';
import type { SshServices } from './services.ts';

/** Rejects if this registry's view may be wrong, because a machine would act on the answer. */
export async function describeAccounts(
  leaf: string,
  { node, accounts }: SshAccountsRequest,
  services: SshServices,
): Promise<SignedAccountStates> {
  const { standings, access, caService } = services;
  await standings.requireCurrent();
  const listHolders = access.activePolicy.findAccountHolders({ leaf, node });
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
    caService.keyring.secrets.map((secret) => new SshNodeAuthority(secret, states.node)),
  );
}

function isShared(
  { login, user }: SshAccountsRequest['accounts'][number],
  holders: readonly Subject[],
  { standings, access }: SshServices,
): boolean {
  // A group counts even while it has no other member, because a new one could not open a locked account.
  const isOther = (holder: Subject): boolean =>
    holder.kind !== 'user' || (holder.user !== user && !standings.isDeactivated(holder.user));
  if (holders.some(isOther)) return true;
  const listing = [...access.activePolicy.rules.userLogins].filter(([, logins]) => logins.includes(login));
  // A user who was added after the account's user had left is a successor, and does not share the account.
  return [login, ...listing.map(([name]) => name)].some(
    (name) => name !== user && standings.predatesDeparture(name, user),
  );
}
