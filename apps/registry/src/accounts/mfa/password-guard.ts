import { USERS_PREFIX } from '@xylem/pki';
import type { StoreMirror } from '../../store/mirror.ts';
import { decodeUser, hasUsablePassword } from '../../store/records/user-record.ts';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import type { FactorStore } from './factors.ts';
import { isMfaRequiredFor } from '../../access/policy/unconfirmed-groups.ts';
import type { UserStore } from '../users/users.ts';

export interface PasswordGuardDeps {
  readonly mirror: StoreMirror;
  readonly users: UserStore;
  readonly factors: FactorStore;
  readonly activePolicy: ActivePolicy;
}

/** Delay for batching store changes. It also gives the active policy time to catch up with the store mirror. */
const SWEEP_DELAY_MS = 500;

/**
 * Marks the password hash of every user who must present a second factor. A 0.2 registry on the same store does
 * not support second factors and would accept the password alone. Marking prevents this, because such a registry
 * rejects every password for a marked hash. Returns a function that stops the guard.
 */
export function guardPasswords({ mirror, users, factors, activePolicy }: PasswordGuardDeps): () => void {
  let timer: NodeJS.Timeout | undefined;
  const sweep = async (): Promise<void> => {
    for (const user of mirror.decodeUnder(USERS_PREFIX, decodeUser)) {
      if (user === undefined || user.disabled || !hasUsablePassword(user)) continue;
      const { name } = user;
      const isRequired = isMfaRequiredFor(activePolicy.rules.policy, user);
      const needsMfa = isRequired || factors.peek(name).totp !== undefined;
      if (needsMfa === (user.password?.needsMfa === true)) continue;
      await users.change(name, ({ record }) => {
        if (record?.password === undefined) throw new Error(`user ${name} no longer has a password`);
        return { record: { ...record, password: { ...record.password, needsMfa } }, steps: [], entry: undefined };
      });
    }
  };
  let [isStopped, isStale] = [false, false];
  const schedule = (): void => {
    isStale = true;
    if (timer !== undefined || isStopped) return;
    timer = setTimeout(() => {
      isStale = false;
      void sweep()
        .catch(() => (isStale = true))
        .finally(() => {
          timer = undefined;
          if (isStale) schedule();
        });
    }, SWEEP_DELAY_MS).unref();
  };
  const unsubscribe = mirror.onChange(schedule);
  schedule();
  return () => {
    isStopped = true;
    unsubscribe();
    clearTimeout(timer);
  };
}
