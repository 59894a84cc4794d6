import { BoundedMap } from '@xylem/base/bounded-map';
import type { Target } from '@xylem/base';
import { findMfaDenial } from '@xylem/policy';
import type { MfaRequirement } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import type { AuthenticatedUser } from '@xylem/proxy/auth/principal';

/** The agent's grant for one client's pooled connections to one app. */
export class PoolGrant {
  /** Distinguishes these connections from those that were opened under another grant. */
  readonly id: number;
  #mfa: MfaRequirement | undefined;

  constructor(id: number) {
    this.id = id;
  }

  /** Records the grant of a new connection. `grant` is undefined for older agents. */
  granted(grant: carry.Grant | undefined): void {
    if (grant !== undefined && grant.mfaMaxAgeMs > 0n)
      this.#mfa = { rule: grant.mfaRule, maxAgeMs: Number(grant.mfaMaxAgeMs) };
  }

  /**
   * Returns a denial message if the grant requires a more recent second-factor verification. The requirement may come
   * from a rule that the agent matched by the node's address.
   */
  async findSecondFactorDenial(
    target: Target & { readonly app: string },
    { lastMfaAt }: Pick<AuthenticatedUser, 'lastMfaAt'>,
  ): Promise<string | undefined> {
    const mfa = this.#mfa;
    return mfa && findMfaDenial(mfa, target, await lastMfaAt(mfa.maxAgeMs), Date.now());
  }
}

/** Maximum number of cached grants. A client whose grant is evicted gets new connections under a new grant. */
const MAX_POOLS = 10_000;

/**
 * Decides which pooled connections a request may reuse. Each request to an app counts as new access, even on an
 * existing connection.
 */
export class PoolGrants {
  readonly #authorizer: Pick<DialAuthorizer, 'epoch' | 'cutsOpenConnections' | 'hasMfaRule'>;
  readonly #grants = new BoundedMap<string, PoolGrant>(MAX_POOLS);
  #lastId = 0;

  constructor(authorizer: Pick<DialAuthorizer, 'epoch' | 'cutsOpenConnections' | 'hasMfaRule'>) {
    this.#authorizer = authorizer;
  }

  /**
   * Returns the pool's grant under the current policy. Returns undefined if no per-request check is needed, because the
   * agent closes the connections when access ends.
   *
   * @param pool Identifies the client and the app.
   */
  find(
    pool: string,
    dial: Target & { readonly user: string; readonly app?: string | undefined },
  ): PoolGrant | undefined {
    const authorizer = this.#authorizer;
    if (authorizer.cutsOpenConnections && !authorizer.hasMfaRule(dial)) return undefined;
    const key = `${authorizer.epoch} ${pool}`;
    const grant = this.#grants.get(key) ?? new PoolGrant((this.#lastId += 1));
    this.#grants.set(key, grant);
    return grant;
  }
}
