import { isDeepStrictEqual } from 'node:util';
import { errorMessage } from '@xylem/base';
import {
  REVOCATIONS_PREFIX,
  USERS_PREFIX,
  decodeRevocation,
  loginRevocationName,
  revocationKey,
  userKey,
} from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { USER_STATES_PREFIX, decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import type { UserRecords } from '../../store/records/user-state-record.ts';
import { beginUserTransaction, viewUser } from './user-transaction.ts';
import type { UserView } from './user-transaction.ts';

/** Delay for batching store changes. */
const SWEEP_DELAY_MS = 200;
const RETRY_MS = 2_000;
/** etcd allows 128 comparisons and 128 writes per transaction by default. */
const BATCH = 20;
const WATCHED = [USERS_PREFIX, USER_STATES_PREFIX, REVOCATIONS_PREFIX];

/**
 * Looks users up in the store mirror. A user's state record can be missing or outdated after a restore or an
 * upgrade. The state is then derived, and a background sweep stores it. Safe to run on every
 * replica, because all writes are conditional.
 */
export class UserDirectory {
  readonly #store: RegistryStore;
  readonly #onProblem: (detail: string) => void;
  readonly #unsubscribe: () => void;
  /** The mirrored records that the last complete sweep examined. */
  #swept: readonly (readonly string[])[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isFailing = false;
  #isClosed = false;

  /** @param onProblem Called on the first of consecutive write failures. Failed writes are retried. */
  constructor(store: RegistryStore, onProblem: (detail: string) => void) {
    this.#store = store;
    this.#onProblem = onProblem;
    this.#unsubscribe = store.mirror.onChange(() => this.#schedule(SWEEP_DELAY_MS));
  }

  get(name: string): UserView {
    return viewUser(this.#read(name), Date.now());
  }

  /** Returns undefined if no user has the name now. */
  findId(name: string): string | undefined {
    const { record, state } = this.get(name);
    return record && state?.id;
  }

  /** Returns the earliest issue time that is not covered by a revocation of the user or of one of the user's logins. */
  findUnrevokedTime(name: string): number {
    let atMs = Math.ceil((this.get(name).state?.revokedBeforeMs ?? 0) / 1_000) * 1_000;
    while (this.#store.mirror.get(revocationKey(loginRevocationName(`user/${name}`, atMs))) !== undefined)
      atMs += 1_000;
    return atMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    clearTimeout(this.#timer);
  }

  #read(name: string): UserRecords {
    const { mirror } = this.#store;
    return {
      user: mirror.decode(userKey(name), decodeUser),
      state: mirror.decode(userStateKey(name), decodeUserState),
      revocation: mirror.decode(revocationKey(`user/${name}`), decodeRevocation),
    };
  }

  #schedule(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    if (WATCHED.every((prefix, index) => this.#store.mirror.under(prefix) === this.#swept[index])) return;
    this.#timer = setTimeout(() => void this.#sweep(), delayMs).unref();
  }

  async #sweep(): Promise<void> {
    const lists = WATCHED.map((prefix) => this.#store.mirror.under(prefix));
    const names = this.#listOutdated();
    let problem: string | undefined;
    while (names.length > 0 && !this.#isClosed)
      problem = (await this.#reconcile(names.splice(0, BATCH)).catch(errorMessage)) ?? problem;
    if (problem === undefined) this.#swept = lists;
    else if (!this.#isFailing && !this.#isClosed) this.#onProblem(`cannot store the IDs of users: ${problem}`);
    this.#isFailing = problem !== undefined;
    this.#timer = undefined;
    this.#schedule(this.#isFailing ? RETRY_MS : SWEEP_DELAY_MS);
  }

  #listOutdated(): string[] {
    const { mirror } = this.#store;
    const all = [
      ...mirror.decodeUnder(USERS_PREFIX, decodeUser),
      ...mirror.decodeUnder(USER_STATES_PREFIX, decodeUserState),
    ];
    return [...new Set(all.flatMap((record) => record?.name ?? []))].filter((name) => {
      const stored = this.#read(name);
      // Skip an unreadable user record, so that the user is not marked as removed.
      if (stored.user === undefined && mirror.get(userKey(name)) !== undefined) return false;
      const { record, state } = viewUser(stored, Date.now());
      return record !== stored.user || !isDeepStrictEqual(state, stored.state);
    });
  }

  /** A conflict needs no retry here, because the conflicting write starts another sweep. */
  async #reconcile(names: readonly string[]): Promise<undefined> {
    const reads = await Promise.all(names.map((name) => beginUserTransaction(this.#store, name, () => Date.now())));
    const plans = reads.map((read) => read.plan(read.record));
    const steps = plans.flatMap((plan) => plan.steps);
    if (steps.length > 0) await this.#store.commit({ compares: plans.flatMap((plan) => plan.compares), steps });
  }
}
