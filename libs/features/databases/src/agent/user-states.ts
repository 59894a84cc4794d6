/** Looks up users at the registry. The signed policy is not enough: it has no user IDs, and its revocations expire. */
import type { AskRegistry } from '@xylem/agent/trust/account-states';
import { MAX_ACCOUNTS_PER_REQUEST } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { withDeadline } from '@xylem/net';
import { readAccountStates } from '@xylem/pki';
import type { AccountState } from '@xylem/pki';
import { DatabaseError } from '../index.ts';

export interface UserState extends Pick<AccountState, 'status' | 'userId' | 'revokedBeforeMs'> {
  /** When the registry answered, by its own clock. */
  readonly atMs: number;
}

const MAX_USERS = 4_096;
const ANSWER_TIMEOUT_MS = 10_000;

/** Fetches and caches the states of users. Methods reject with a DatabaseError. */
export class UserStates {
  readonly #node: string;
  readonly #ask: AskRegistry;
  readonly #known = new BoundedMap<string, UserState>(MAX_USERS);
  /**
   * Lookups in progress. Concurrent connections share a lookup, because a connection pool opens many connections at
   * once.
   */
  readonly #pending = new Map<string, Promise<ReadonlyMap<string, UserState>>>();

  constructor(node: string, ask: AskRegistry) {
    this.#node = node;
    this.#ask = ask;
  }

  /** Returns the ID of the user who logged in at the given time. Only a login's first connection needs a registry. */
  async identify(user: string, loginAtMs: number): Promise<string> {
    let state = this.#known.get(user);
    // Fetch again if the login is newer than the cached state, because the name may now belong to a different user.
    if (state?.status !== 'active' || loginAtMs >= state.atMs) {
      const key = `${user} ${loginAtMs}`;
      const pending = this.#pending.get(key) ?? this.fetch([user]).finally(() => this.#pending.delete(key));
      this.#pending.set(key, pending);
      state = (await pending).get(user);
    }
    if (state === undefined)
      throw new DatabaseError(
        'unavailable',
        `the registry cannot read the record of user ${user}; upgrade the registry`,
      );
    if (state.status !== 'active' || loginAtMs < state.revokedBeforeMs)
      throw new DatabaseError('denied', `user/${user} was revoked`);
    return state.userId;
  }

  async fetch(users: readonly string[]): Promise<ReadonlyMap<string, UserState>> {
    const found = new Map<string, UserState>();
    for (const left = [...new Set(users)]; left.length > 0;) {
      const accounts = left.splice(0, MAX_ACCOUNTS_PER_REQUEST).map((user) => ({ user, login: '' }));
      const asked = this.#ask({ node: this.#node, accounts }).catch((error: unknown) => fail(errorMessage(error)));
      const answer = await withDeadline(asked, ANSWER_TIMEOUT_MS, () => fail('timed out'));
      const states = readAccountStates(answer) ?? fail('the answer is malformed');
      for (const { user, status, userId, revokedBeforeMs } of states.accounts)
        found.set(user, { status, userId, revokedBeforeMs, atMs: states.issuedAtMs });
    }
    for (const [user, state] of found) this.#known.set(user, state);
    return found;
  }
}

function fail(cause: string): never {
  throw new DatabaseError(
    'unavailable',
    `the agent cannot look users up at a registry (${cause}); try again when one is reachable`,
  );
}
