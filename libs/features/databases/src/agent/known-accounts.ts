import { isDeepStrictEqual } from 'node:util';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { isDatabaseRule } from '@xylem/policy';
import type { PersonalAccount, ProvisionedAccount } from '../index.ts';

/** Another agent may have enabled an account and then stopped for good. */
const IDLE_LISTING_MS = 86_400_000;
/** The longest time from a login's decision until its account is enabled. */
const LOGIN_MS = 300_000;

/**
 * Remembers a server's accounts. While none is enabled, the server need not be asked, which would keep a serverless one
 * awake. While it does not answer, they show which revocations are outstanding.
 */
export class KnownAccounts {
  readonly #policy: Pick<LeafPolicyCache, 'latest' | 'currentTimeMs'>;
  #listed:
    | { readonly accounts: readonly ProvisionedAccount[]; readonly atMs: number; readonly terms: unknown }
    | undefined;
  /** The accounts of logins that the last list may be too early for. */
  readonly #logins = new Map<string, ProvisionedAccount>();

  constructor(policy: Pick<LeafPolicyCache, 'latest' | 'currentTimeMs'>) {
    this.#policy = policy;
  }

  /** Undefined until the server has answered once. */
  get all(): readonly ProvisionedAccount[] | undefined {
    return (
      this.#listed && [...this.#listed.accounts.filter(({ name }) => !this.#logins.has(name)), ...this.#logins.values()]
    );
  }

  /** Whether no account is in use, and nobody can have lost access since they were listed. */
  get isIdle(): boolean {
    if (this.#listed === undefined || this.all?.some(({ isEnabled, hasSessions }) => isEnabled || hasSessions))
      return false;
    const { atMs, terms } = this.#listed;
    return (
      Math.abs(this.#policy.currentTimeMs() - atMs) < IDLE_LISTING_MS && isDeepStrictEqual(terms, this.#readTerms())
    );
  }

  noteLogin(account: PersonalAccount): void {
    const enabledAtMs = this.#policy.currentTimeMs();
    this.#logins.set(account.name, { ...account, enabledAtMs, isEnabled: true, hasSessions: false, isRevoked: false });
  }

  /** @param remaining What is left of the account, if its revocation is not complete. */
  noteDisabled(name: string, remaining: readonly ProvisionedAccount[]): void {
    if (remaining.length === 0) this.#logins.delete(name);
    this.#listed &&= {
      ...this.#listed,
      // The next sweep reads the change back.
      terms: undefined,
      accounts: this.#listed.accounts.flatMap((each) => (each.name === name ? remaining : each)),
    };
  }

  async refresh(list: () => Promise<readonly ProvisionedAccount[]>): Promise<readonly ProvisionedAccount[]> {
    const [atMs, terms] = [this.#policy.currentTimeMs(), this.#readTerms()];
    this.#listed = { accounts: await list(), atMs, terms };
    for (const [name, { enabledAtMs }] of this.#logins) if (enabledAtMs < atMs - LOGIN_MS) this.#logins.delete(name);
    return this.#listed.accounts;
  }

  /** Returns the parts of the policy that decide about accounts. A registry signs the same policy again every few minutes. */
  #readTerms(): unknown {
    const [latest, nowMs] = [this.#policy.latest(), this.#policy.currentTimeMs()];
    return [
      latest?.policy.rules.filter(
        (rule) => rule.effect === 'deny' || (isDatabaseRule(rule) && (rule.untilMs ?? Infinity) > nowMs),
      ),
      latest?.policy.groups,
      [...(latest?.revoked ?? [])].filter(([identity]) => identity.startsWith('user/')),
    ];
  }
}
