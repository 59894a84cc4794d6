import { setTimeout as delay } from 'node:timers/promises';
import { METERED_CHECK_INTERVAL_MS } from '@xylem/agent/trust/account-states';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { errorMessage, isUserName, nextBackoffMs } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Target } from '@xylem/base';
import { evaluateGrant } from '@xylem/policy';
import type { Policy, TargetAlias } from '@xylem/policy';
import type { DatabaseEngine, DisablingCause, PersonalAccount, ProvisionedAccount } from '../index.ts';
import { findAccountExpiry } from './account-expiry.ts';
import { KnownAccounts } from './known-accounts.ts';
import type { UserState, UserStates } from './user-states.ts';

export interface AccountSweeperDeps {
  readonly target: Target;
  /** Returns the server's addresses and other names. Deny rules for these aliases also apply to the server. */
  readonly listAliases: () => readonly TargetAlias[];
  readonly engine: () => Promise<Pick<DatabaseEngine, 'listAccounts' | 'disableAccount'>>;
  readonly policy: Pick<
    LeafPolicyCache,
    'current' | 'latest' | 'signedAtMs' | 'currentTimeMs' | 'requestUpdate' | 'findRevocation'
  >;
  readonly users: Pick<UserStates, 'fetch'>;
  /**
   * Whether the agent's link is metered. If so, the registry is queried less often while the accounts are unchanged.
   */
  readonly metered: boolean;
  /** Whether the agent has a tunnel, over which a newer policy would arrive. */
  readonly isConnected: () => boolean;
  /** Whether the account has a session through this agent, not counting sessions that are being closed. */
  readonly isInUse: (account: string) => boolean;
  readonly onProblem: (detail: string) => void;
  /** Called after each sweep, with the cause if the server has not confirmed a revocation. */
  readonly onSwept: (unconfirmed: string | undefined) => void;
}

export type DisablingReason =
  | 'user-removed'
  | 'user-disabled'
  | 'user-revoked'
  | 'access-expired'
  | 'access-withdrawn'
  | 'delegation-ended'
  | 'session-closed'
  | 'node-removed'
  | 'unused';

interface Verdict {
  readonly reason: DisablingReason;
  /**
   * If true, the account's sessions are ended and its roles revoked. If false, the account is only locked. Users do not
   * notice the lock, because an agent enables the account again at the next login.
   */
  readonly endsSessions: boolean;
}

interface SweepProblem {
  readonly detail: string;
  /** Undefined if the problem affects every account. */
  readonly account?: string;
  /** Whether the problem may leave an account with access that should have ended. */
  readonly isRevocation: boolean;
}

const MAX_REPORTED_PROBLEMS = 20;
/** A removed node's failing sweep is retried for this many intervals of `RETRY.maxMs`. */
const REMOVAL_RETRIES = 120;
const UNUSED_MS = 3_600_000;
/** The interval between attempts to drop a delegated login's account that still has dependent objects. */
const DROP_INTERVAL_MS = 86_400_000;
const MAX_ENDED_DELEGATES = 10_000;
const SWEEP_INTERVAL_MS = 300_000;
const RETRY = { minMs: 1_000, maxMs: 30_000 } as const;
/** Time allowed for a new policy to reach this agent after it has reached another agent. */
const POLICY_DELAY_MS = 5_000;
/** A policy's signing time is rounded down to a multiple of this value. */
const SIGNING_PRECISION_MS = 1_000;

/**
 * Disables a database's personal accounts when they are unused or their access has ended. Each sweep compares the
 * server's accounts with the policy and the registry, so it does not matter which agent enabled an account, or how long
 * the agent or server was down.
 */
export class AccountSweeper {
  readonly #deps: AccountSweeperDeps;
  readonly #known: KnownAccounts;
  /** The accounts that have had a session closed for loss of access since the last complete sweep. */
  readonly #cut = new Map<string, { readonly wasTemporary: boolean }>();
  /** For each account of a delegated login, why and when the account was last disabled. */
  readonly #ended = new BoundedMap<string, { readonly cause: DisablingCause; readonly atMs: number }>(
    MAX_ENDED_DELEGATES,
  );
  #disabling: { readonly account: string; readonly reason: DisablingReason; readonly done: Promise<void> } | undefined;
  /** The result of `#summarize`, and the time, when a sweep last checked the users at a registry successfully. */
  #checked: { readonly summary: string; readonly atMs: number } | undefined;
  #running: Promise<void> = Promise.resolve();
  #queued: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  /** When the next sweep is due, in Unix milliseconds. */
  #dueAtMs = 0;
  #retryMs: number = RETRY.minMs;
  #problem: string | undefined;
  #isStopped = false;
  #isNodeRemoved = false;

  constructor(deps: AccountSweeperDeps) {
    this.#deps = deps;
    this.#known = new KnownAccounts(deps.policy);
  }

  /** Resolves after a sweep that began after this call. Never rejects. */
  sweep(): Promise<void> {
    return (this.#queued ??= this.#running.then(() => {
      this.#queued = undefined;
      return (this.#running = this.#run());
    }));
  }

  /** Sweeps after a session was closed because it lost its access. */
  sweepAfterCut(account: string, wasTemporary: boolean): Promise<void> {
    this.#cut.set(account, { wasTemporary });
    return this.sweep();
  }

  /** Disables every account, because this agent will no longer manage them. Another agent can enable them again. */
  async sweepRemovedNode(): Promise<void> {
    this.#isNodeRemoved = true;
    await this.sweep();
    for (let left = REMOVAL_RETRIES; left > 0 && this.#problem !== undefined && !this.#isStopped; left -= 1)
      await delay(RETRY.maxMs, undefined, { ref: false });
  }

  /** If the account is being disabled, waits for that to finish. Then notes the login. */
  async prepareLogin(account: PersonalAccount): Promise<void> {
    if (this.#disabling?.account === account.name) await this.#disabling.done;
    this.#known.noteLogin(account);
    const untilMs = account.delegate?.untilMs ?? Infinity;
    if (untilMs >= this.#dueAtMs) return;
    // Sweep now, because that reschedules the timer for the delegated login's expiry.
    this.#dueAtMs = untilMs;
    void this.sweep();
  }

  /** Returns why an account is being disabled. An engine may also disable an unused account by itself. */
  findReason(account: string): DisablingReason {
    return this.#disabling?.account === account ? this.#disabling.reason : 'unused';
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  async #run(): Promise<void> {
    if (this.#isStopped) return;
    const { policy } = this.#deps;
    clearTimeout(this.#timer);
    const nowMs = policy.currentTimeMs();
    this.#dueAtMs = nowMs + SWEEP_INTERVAL_MS;
    for (const { databaseRoles, untilMs = 0 } of policy.latest()?.policy.rules ?? [])
      if (databaseRoles !== undefined && untilMs > nowMs) this.#dueAtMs = Math.min(this.#dueAtMs, untilMs);
    const problems: SweepProblem[] = [];
    await this.#sweepAll(problems).catch((error: unknown) =>
      problems.push({ detail: errorMessage(error), isRevocation: false }),
    );
    for (const { delegate } of this.#known.all ?? [])
      if (delegate !== undefined && delegate.untilMs > nowMs) this.#dueAtMs = Math.min(this.#dueAtMs, delegate.untilMs);
    this.#scheduleNext(problems);
  }

  #scheduleNext(problems: readonly SweepProblem[]): void {
    if (this.#isStopped) return;
    const { policy, onProblem, onSwept } = this.#deps;
    const details = problems.flatMap(({ detail, isRevocation }) => (isRevocation ? detail : []));
    const unconfirmed = details.length === 0 ? undefined : details.slice(0, MAX_REPORTED_PROBLEMS).join('; ');
    onSwept(unconfirmed);
    const problem =
      unconfirmed ?? (problems[0] && `cannot check the database's personal accounts: ${problems[0].detail}`);
    if (problem !== undefined && problem !== this.#problem) onProblem(problem);
    this.#problem = problem;
    const waitMs = Math.min(this.#dueAtMs - policy.currentTimeMs(), problem === undefined ? Infinity : this.#retryMs);
    this.#retryMs = problem === undefined ? RETRY.minMs : nextBackoffMs(this.#retryMs, RETRY);
    this.#timer = setTimeout(() => void this.sweep(), Math.max(1, waitMs)).unref();
  }

  /**
   * Checks every account, even if some fail. The policy is applied first, so that it is enforced without waiting for a
   * registry.
   */
  async #sweepAll(problems: SweepProblem[]): Promise<void> {
    const cut = [...this.#cut];
    if (cut.length === 0 && this.#isIdle()) return;
    const { accounts, outage } = await this.#list(problems);
    /** Disables the account if needed. Returns its new state, or an empty array if it needs no further checks. */
    const apply = async (account: ProvisionedAccount, state?: UserState): Promise<readonly ProvisionedAccount[]> => {
      const verdict = this.#isStopped ? undefined : this.#judge(account, state);
      if (verdict === undefined || (!account.isEnabled && !verdict.endsSessions)) return [account];
      const remaining = verdict.endsSessions ? [] : [{ ...account, isEnabled: false }];
      const otherRoles = accounts
        .filter(
          (other) => other.user === account.user && other.isEnabled && this.#judge(other, state)?.endsSessions !== true,
        )
        .flatMap(({ roles }) => roles);
      const failure = outage ?? (await this.#disable(account, verdict, otherRoles));
      if (failure === undefined) this.#known.noteDisabled(account.name, remaining);
      const isRevocation = verdict.reason !== 'unused';
      const subject = isRevocation
        ? `the revocation of ${account.name} is not confirmed`
        : `${account.name} was not disabled`;
      if (failure !== undefined)
        problems.push({ account: account.name, detail: `${subject}: ${failure}`, isRevocation });
      // The account may still have its roles. Return it, so that the registry check below can revoke them if necessary.
      else if (verdict.reason === 'delegation-ended') return [{ ...account, isEnabled: false, hasSessions: false }];
      return remaining;
    };
    const left: ProvisionedAccount[] = [];
    for (const account of accounts) left.push(...(await apply(account)));
    const [summary, atMs] = [this.#summarize(left), this.#deps.policy.currentTimeMs()];
    if (this.#needsRegistry(left, summary, atMs)) {
      const earlier = problems.length;
      const states = await this.#deps.users.fetch(left.map(({ user }) => user).filter(isUserName));
      for (const account of left) await apply(account, states.get(account.user));
      this.#checked = problems.length === earlier ? { summary, atMs } : undefined;
    }
    for (const [name, mark] of cut)
      if (problems.every(({ account = name }) => account !== name) && this.#cut.get(name) === mark)
        this.#cut.delete(name);
  }

  #isIdle(): boolean {
    const { policy } = this.#deps;
    const latest = policy.latest()?.policy;
    if (latest === undefined || this.#problem !== undefined || this.#isNodeRemoved || !this.#known.isIdle) return false;
    const needsNothing = (account: ProvisionedAccount): boolean =>
      this.#hasDelegationEnded(account)
        ? this.#judge(account, undefined) === undefined
        : this.#isGranted(latest, account, policy.currentTimeMs());
    return this.#known.all?.every(needsNothing) === true;
  }

  /** Lists the server's accounts. On failure, returns the cached accounts, and the error message as `outage`. */
  async #list(
    problems: SweepProblem[],
  ): Promise<{ readonly accounts: readonly ProvisionedAccount[]; readonly outage?: string }> {
    try {
      return { accounts: await this.#known.refresh(async () => (await this.#deps.engine()).listAccounts()) };
    } catch (error) {
      const [outage, accounts] = [errorMessage(error), this.#known.all];
      const unknown = `revocations cannot be confirmed, because the agent has been unable to list the accounts since it started: ${outage}`;
      problems.push({ detail: accounts === undefined ? unknown : outage, isRevocation: accounts === undefined });
      return { accounts: accounts ?? [], outage };
    }
  }

  /** Returns the error message on failure, and undefined on success. */
  async #disable(
    account: ProvisionedAccount,
    verdict: Verdict,
    otherRoles: readonly string[],
  ): Promise<string | undefined> {
    const { promise: done, resolve } = Promise.withResolvers<void>();
    this.#disabling = { account: account.name, reason: verdict.reason, done };
    const cause = toCause(verdict);
    try {
      await (await this.#deps.engine()).disableAccount(account, cause, otherRoles);
      if (account.delegate !== undefined)
        this.#ended.set(account.name, { cause, atMs: this.#deps.policy.currentTimeMs() });
      return undefined;
    } catch (error) {
      return errorMessage(error);
    } finally {
      this.#disabling = undefined;
      resolve();
    }
  }

  /** Returns a string that changes when an account is enabled or becomes unused, or when its user is revoked. */
  #summarize(accounts: readonly ProvisionedAccount[]): string {
    const { policy, isInUse } = this.#deps;
    const revoked = policy.latest()?.revoked;
    return accounts
      .map(({ name, user, enabledAtMs }) => [name, enabledAtMs, isInUse(name), revoked?.get(`user/${user}`)].join())
      .sort()
      .join();
  }

  #needsRegistry(accounts: readonly ProvisionedAccount[], summary: string, nowMs: number): boolean {
    const [checked, policy] = [this.#checked, this.#deps.policy.latest()?.policy];
    if (!this.#deps.metered || policy === undefined || checked?.summary !== summary) return true;
    const isOverdue = Math.abs(nowMs - checked.atMs) >= METERED_CHECK_INTERVAL_MS;
    return isOverdue || accounts.some((account) => !this.#isGranted(policy, account, nowMs));
  }

  #judge(account: ProvisionedAccount, state: UserState | undefined): Verdict | undefined {
    const byAccess = this.#judgeAccess(account, state);
    if (!this.#hasDelegationEnded(account)) return byAccess;
    const verdict: Verdict = byAccess?.endsSessions ? byAccess : { reason: 'delegation-ended', endsSessions: true };
    const last = account.isEnabled || account.hasSessions ? undefined : this.#ended.get(account.name);
    const isDone = last?.cause === toCause(verdict) && this.#deps.policy.currentTimeMs() - last.atMs < DROP_INTERVAL_MS;
    return isDone ? undefined : verdict;
  }

  /**
   * Whether the account's delegated login has expired or was revoked. The policy lists a revocation until the login
   * expires, so even an agent that was down sees either the revocation or the expiry.
   */
  #hasDelegationEnded({ delegate }: ProvisionedAccount): boolean {
    const { policy } = this.#deps;
    if (delegate === undefined) return false;
    return policy.currentTimeMs() >= delegate.untilMs || policy.findRevocation(delegate.issued) !== undefined;
  }

  #judgeAccess(account: ProvisionedAccount, state: UserState | undefined): Verdict | undefined {
    const { policy, isInUse } = this.#deps;
    const { name, user, enabledAtMs } = account;
    if (state !== undefined && state.status !== 'active')
      return { reason: state.status === 'disabled' ? 'user-disabled' : 'user-removed', endsSessions: true };
    // If a revoked account is still listed, its cleanup is incomplete. Finish the cleanup, regardless of what the
    // policy now grants.
    if (account.isRevoked && !account.hasSessions) return { reason: 'access-withdrawn', endsSessions: true };
    // These times mark a revocation of the whole user, not a logout. If the account is still in use, its session
    // belongs to a login made after the revocation.
    const revokedAtMs = Math.max(state?.revokedBeforeMs ?? 0, policy.latest()?.revoked.get(`user/${user}`) ?? 0);
    if (enabledAtMs < revokedAtMs && !isInUse(name)) return { reason: 'user-revoked', endsSessions: true };
    const byPolicy = this.#judgeByPolicy(account, state !== undefined);
    if (byPolicy !== undefined) return byPolicy;
    if (this.#isNodeRemoved) return { reason: 'node-removed', endsSessions: false };
    if (isInUse(name)) return undefined;
    if (this.#cut.has(name)) return { reason: 'session-closed', endsSessions: false };
    return policy.currentTimeMs() - enabledAtMs > UNUSED_MS ? { reason: 'unused', endsSessions: false } : undefined;
  }

  /**
   * Returns a verdict if the policy no longer grants the account's roles. Returns none while it is possible that
   * another agent enabled the account under a newer policy that this agent has not received.
   */
  #judgeByPolicy(account: ProvisionedAccount, hasRegistryAnswered: boolean): Verdict | undefined {
    const { policy: cache, isConnected } = this.#deps;
    const [policy, nowMs] = [cache.latest()?.policy, cache.currentTimeMs()];
    if (policy === undefined || this.#isGranted(policy, account, nowMs)) return undefined;
    const { name, enabledAtMs, hasSessions } = account;
    const isCurrent = cache.current() !== undefined;
    if (!isCurrent) cache.requestUpdate();
    if (this.#isGranted(policy, account, enabledAtMs))
      return { reason: 'access-expired', endsSessions: isCurrent || !hasSessions };
    if (!isCurrent) return undefined;
    if (enabledAtMs >= cache.signedAtMs + SIGNING_PRECISION_MS) {
      const certainAtMs = enabledAtMs + POLICY_DELAY_MS;
      if (nowMs < certainAtMs) this.#dueAtMs = Math.min(this.#dueAtMs, certainAtMs);
      if (nowMs < certainAtMs || !hasRegistryAnswered || !isConnected()) return undefined;
    }
    // If the policy lets open sessions continue, they keep their roles until a later sweep.
    const endsSessions = policy.cutOpenConnections || !hasSessions || this.#cut.get(name)?.wasTemporary === true;
    return { reason: 'access-withdrawn', endsSessions };
  }

  #isGranted(policy: Policy, account: ProvisionedAccount, atMs: number): boolean {
    const { user, roles } = account;
    // After a delegated login has ended, check the account's roles against the user's own access.
    const delegate = this.#hasDelegationEnded(account) ? undefined : account.delegate;
    const delegation = delegate && {
      ...delegate,
      scope: [{ ...this.#deps.target, privileges: roles, databases: delegate.databases }],
    };
    const aliases = this.#deps.listAliases();
    const route = { aliases, isListedNode: true, isDatabase: true, isRecorded: true, isSealed: true };
    const grant = evaluateGrant(policy, { ...this.#deps.target, ...route, isCluster: false, user, delegation }, atMs);
    return grant.kind === 'grant' && findAccountExpiry(grant, roles) > 0;
  }
}

function toCause({ reason, endsSessions }: Verdict): DisablingCause {
  if (reason === 'delegation-ended') return reason;
  return endsSessions ? 'ended' : 'unused';
}
