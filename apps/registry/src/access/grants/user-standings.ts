import { TRUST_KEY, userKey } from '@xylem/pki';
import type { AccountState } from '@xylem/pki';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import type { CallerChecker } from '../../accounts/users/callers.ts';
import type { UserDirectory } from '../../accounts/users/user-directory.ts';
import { isFirstHolder } from '../../store/records/user-state-record.ts';

interface UserStandingsDeps {
  readonly mirror: StoreMirror;
  readonly activePolicy: ActivePolicy;
  readonly directory: UserDirectory;
  readonly callers: CallerChecker;
}

/**
 * Reports whether a user is active, disabled or removed. This is used to manage accounts on nodes, because those
 * accounts outlive the user's logins. The class reads only records that do not expire.
 */
export class UserStandings {
  readonly #deps: UserStandingsDeps;

  constructor(deps: UserStandingsDeps) {
    this.#deps = deps;
  }

  /**
   * Rejects with a StoreDownError if this registry's view may be wrong. Missing users would look removed, and missing
   * rules would make a shared account look like one user's own.
   */
  async requireCurrent(): Promise<void> {
    const { mirror, activePolicy } = this.#deps;
    await activePolicy.catchUp();
    if (mirror.behindMs > 0) throw new StoreDownError("this registry's copy of the users may be out of date");
    if (mirror.get(TRUST_KEY) === undefined) throw new StoreDownError('the store has lost its records');
    if (mirror.get(APPLY_PROGRESS_KEY) !== undefined)
      throw new StoreDownError('a large configuration change is being applied');
    if (activePolicy.isUnreadable) throw new StoreDownError('this registry cannot read the policy');
  }

  /** Returns undefined if the user's record exists but is unreadable, so that the user is not reported as removed. */
  describe(user: string): Omit<AccountState, 'login' | 'user' | 'isShared'> | undefined {
    const { record, state } = this.#deps.directory.get(user);
    if (record === undefined && this.#deps.mirror.get(userKey(user)) !== undefined) return undefined;
    const absence = state === undefined ? 'unknown' : 'removed';
    const inactive = record === undefined ? absence : 'disabled';
    return {
      status: this.isDeactivated(user) ? inactive : 'active',
      userId: (record && state?.id) ?? '',
      createdAtMs: state?.createdAtMs ?? 0,
      isFirstHolder: state !== undefined && isFirstHolder(state),
      revokedBeforeMs: state?.revokedBeforeMs ?? 0,
    };
  }

  isDeactivated(user: string): boolean {
    return this.#deps.callers.isDeactivated(`user/${user}`);
  }

  /**
   * Whether `other` is enabled and was created before the last revocation of `user`. Removing a user counts as a
   * revocation.
   */
  predatesDeparture(other: string, user: string): boolean {
    const { directory } = this.#deps;
    const { record, state } = directory.get(other);
    const leftAtMs = directory.get(user).state?.revokedBeforeMs ?? Infinity;
    return record?.disabled === false && (state?.createdAtMs ?? 0) <= leftAtMs;
  }
}
