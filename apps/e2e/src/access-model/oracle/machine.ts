/** What happens on berlin's machine: changes of its agent's configuration, and accounts that the agent creates. */
import { expectAttempt } from './connections.ts';
import { when } from './effect.ts';
import type { Effects } from './effect.ts';
import { findLoggedIn, userNameOf } from './state.ts';
import type { Actions } from './steps.ts';
import { CREATED_ACCOUNT } from './world.ts';
import type { Account } from './world.ts';

export function createdLoginOf({ login, isOwn }: Actions['createAccount']): string {
  return isOwn ? userNameOf(login) : CREATED_ACCOUNT;
}

export const MACHINE_EFFECTS = {
  offer: {
    succeeds: ({ withdrawn }, { host, isOffered }) => when(withdrawn.has(host) === isOffered),
    apply: ({ withdrawn }, { host, isOffered }) => (isOffered ? withdrawn.delete(host) : withdrawn.add(host)),
    afterBackup: () => 'other',
  },
  restrictSite: {
    succeeds: () => true,
    apply: (state, { owner }) => void (state.owner = owner),
    afterBackup: () => 'other',
  },
  createAccount: {
    succeeds(state, action) {
      const account = createdLoginOf(action) as Account;
      const { isAllowed } = expectAttempt(state, { open: 'ssh', target: 'web:ssh', as: action.login, account });
      return when(isAllowed === true && !state.unixAccounts.has(account));
    },
    apply(state, action) {
      const [owner, ownerId] = [userNameOf(action.login), findLoggedIn(state, action.login)?.id ?? 0];
      state.unixAccounts.set(createdLoginOf(action), { owner, ownerId, fate: 'running', isLost: false });
    },
    afterBackup: () => 'other',
  },
  deleteAccounts: {
    succeeds: ({ unixAccounts }) => when(unixAccounts.size > 0),
    apply: ({ unixAccounts }) => unixAccounts.clear(),
  },
} satisfies Partial<Effects>;
