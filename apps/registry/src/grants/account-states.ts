/** Tells a machine what has become of the users for whom it created Unix accounts. It reads only lasting state. */
import type { SshAccountsRequest } from '@xylem/api';
import { parseAddressLabel } from '@xylem/base';
import { signAccountStates, SshNodeAuthority, TRUST_KEY, userKey } from '@xylem/pki';
import type { AccountState, SignedAccountStates } from '@xylem/pki';
import { listAccountHolders } from '@xylem/policy';
import type { Subject } from '@xylem/policy';
import type { CaService } from '../ca/ca-service.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { findSiteFacts } from '../policy/listed-nodes.ts';
import { APPLY_PROGRESS_KEY } from '../resources/resource-records.ts';
import { StoreDownError } from '../store/registry-store.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CallerChecker } from '../users/callers.ts';
import type { UserDirectory } from '../users/user-directory.ts';
import { isFirstHolder } from '../users/user-state-record.ts';

interface Services {
  readonly store: RegistryStore;
  readonly access: { readonly activePolicy: ActivePolicy; readonly directory: UserDirectory };
  readonly callers: CallerChecker;
  readonly caService: CaService;
}

type Account = SshAccountsRequest['accounts'][number];

/** Rejects with a StoreDownError if this registry's view may be wrong, because a machine would act on the answer. */
export async function describeAccounts(
  leaf: string,
  { node, accounts }: SshAccountsRequest,
  services: Services,
): Promise<SignedAccountStates> {
  const { store, access, caService } = services;
  await access.activePolicy.catchUp();
  const doubt = findDoubt(services);
  if (doubt !== undefined) throw new StoreDownError(doubt);
  const { policy, groups } = access.activePolicy.rules;
  const site = findSiteFacts(store.mirror, { leaf, node });
  const isListedNode = parseAddressLabel(node) === undefined || site.nodes.includes(node);
  const machine = { leaf, node, isListedNode, nowMs: Date.now() };
  const listHolders = (login: string): readonly Subject[] => listAccountHolders(policy, groups, machine, site, login);
  const states = {
    node: `${node}.${leaf}`,
    issuedAtMs: Date.now(),
    accounts: accounts.flatMap((account) => describeAccount(account, listHolders(account.login), services) ?? []),
  };
  return signAccountStates(
    states,
    caService.keyring.secrets.map((secret) => new SshNodeAuthority(secret, states.node)),
  );
}

/** Missing users would look removed, and missing rules would make a shared account look like one user's own. */
function findDoubt({ store: { mirror }, access }: Services): string | undefined {
  if (mirror.behindMs > 0) return 'the users are not current';
  if (mirror.get(TRUST_KEY) === undefined) return 'the store has lost its records';
  if (mirror.get(APPLY_PROGRESS_KEY) !== undefined) return 'a large configuration change is being applied';
  return access.activePolicy.isUnreadable ? 'this registry cannot read the policy' : undefined;
}

function describeAccount(account: Account, holders: readonly Subject[], services: Services): AccountState | undefined {
  const { store, access, callers } = services;
  const { record, state } = access.directory.get(account.user);
  // A user that this release cannot read has not been removed.
  if (record === undefined && store.mirror.get(userKey(account.user)) !== undefined) return undefined;
  const absence = state === undefined ? 'unknown' : 'removed';
  const inactive = record === undefined ? absence : 'disabled';
  // A group counts even while it has no other member, because a new one could not open a locked account.
  const isOther = (holder: Subject): boolean =>
    holder.kind !== 'user' || (holder.user !== account.user && !callers.isDeactivated(`user/${holder.user}`));
  return {
    ...account,
    status: callers.isDeactivated(`user/${account.user}`) ? inactive : 'active',
    userId: (record && state?.id) ?? '',
    createdAtMs: state?.createdAtMs ?? 0,
    isFirstHolder: state !== undefined && isFirstHolder(state),
    revokedBeforeMs: state?.revokedBeforeMs ?? 0,
    isShared: holders.some(isOther) || isHeldByAnother(account, state?.revokedBeforeMs, services),
  };
}

/** A user who was added after the account's user had left is a successor, and does not share the account. */
function isHeldByAnother({ login, user }: Account, leftAtMs: number | undefined, { access }: Services): boolean {
  const listing = [...access.activePolicy.rules.userLogins].filter(([, logins]) => logins.includes(login));
  return [login, ...listing.map(([name]) => name)].some((name) => {
    const { record, state } = access.directory.get(name);
    return name !== user && record?.disabled === false && (state?.createdAtMs ?? 0) <= (leftAtMs ?? Infinity);
  });
}
