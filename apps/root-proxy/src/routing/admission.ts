import type { AuditLog } from '@xylem/audit';
import { FairShares, RESUME_HEADROOM, checkMemoryBudget, isMemoryLow } from '@xylem/connection';
import type { Share } from '@xylem/connection';
import { checkDescriptorReserve } from '@xylem/net';
import { now } from '@xylem/proxy/clock';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { principalOf } from './quotas.ts';
import type { DialQuotas, QuotaAdmission } from './quotas.ts';
import type { SealedRoutes } from './sealed-routes.ts';

export interface DialAdmissionOptions {
  readonly self: string;
  readonly quotas: DialQuotas;
  /** Maximum number of open connections and pending dials. */
  readonly maxOpen: number;
  /** If set, dials are rejected while this audit log cannot be written. */
  readonly requiredAudit: AuditLog | undefined;
  /** For a site proxy, returns why it must refuse every dial. */
  readonly findCutOff?: (() => string | undefined) | undefined;
  readonly authorizer: { readonly problem: string | undefined };
  readonly sealed: SealedRoutes;
  /** Closes the oldest matching connection that is idle in a web app's pool, and reports whether there was one. */
  readonly evictPooled: (matches: (request: RouterDialRequest) => boolean) => boolean;
  readonly count: () => { readonly open: number; readonly pending: number };
}

type Refusal = Extract<QuotaAdmission, { kind: 'refused' }>;
type Admitted = Extract<QuotaAdmission, { kind: 'granted' }> & { readonly share: Share };

/**
 * Applies this root proxy's limits to a dial. At a shared limit, it makes room by evicting anonymous visitors of the
 * busiest publication. It never evicts a user's connection.
 */
export class DialAdmission {
  readonly #options: DialAdmissionOptions;
  readonly #shares = new FairShares();

  constructor(options: DialAdmissionOptions) {
    this.#options = options;
  }

  /** @param isAllowed Checks the policy, so that no connection is evicted for a dial that will be denied. */
  admit(request: RouterDialRequest, isAllowed: () => boolean): Admitted | Refusal {
    const { sealed, count, evictPooled } = this.#options;
    const principal = principalOf(request);
    if (isMemoryLow()) sealed.evictIdle(() => true);
    let result = this.check(request);
    const evictIdle = ({ sharesLimit, limit }: Refusal): boolean =>
      sharesLimit === undefined
        ? limit === 'resources' && evictPooled(() => true)
        : evictPooled(sharesLimit) || sealed.evictIdle(sharesLimit);
    while (result.kind === 'refused' && evictIdle(result)) result = this.check(request);
    let reserved: Share | undefined;
    if (result.kind === 'refused' && result.limit === 'resources') {
      if (checkDescriptorReserve('reservedDial', count().pending) === undefined)
        reserved = this.#shares.takeFromReserve(principal);
      if (reserved !== undefined) result = this.#checkCounts(request, false);
    }
    if (result.kind === 'refused' && result.limit !== undefined && isAllowed()) {
      const site = result.limit === 'site' ? request.leaf : undefined;
      // Find a connection to evict before checking the quotas again. Each check counts against the site's dial rate, so
      // a flood of dials that cannot be admitted would otherwise use up that rate.
      const evict = this.#shares.planEviction(principal, site);
      if (evict !== undefined) result = this.#admitByEviction(request, evict) ?? result;
    }
    if (result.kind === 'refused') {
      reserved?.release();
      return result;
    }
    const [granted, share] = [result, reserved ?? this.#shares.take(principal, request.leaf)];
    const leave = (): void => {
      share.release();
      granted.leave();
    };
    return { ...granted, share, leave };
  }

  /** Like `admit`, but never evicts a connection or uses the capacity that is reserved for signed-in users. */
  check(request: RouterDialRequest): QuotaAdmission {
    const { self, requiredAudit, findCutOff, authorizer, count } = this.#options;
    if (requiredAudit?.healthy === false)
      return { kind: 'refused', detail: `root proxy ${self} cannot write its audit file; try another root proxy` };
    const problem = authorizer.problem ?? findCutOff?.();
    if (problem !== undefined) return { kind: 'refused', detail: problem };
    if (request.resume !== undefined) return this.#checkCounts(request, true);
    // Each pending dial may still need a lane.
    const shortage = checkDescriptorReserve('dial', count().pending) ?? checkMemoryBudget();
    if (shortage === undefined) return this.#checkCounts(request, false);
    return { kind: 'refused', detail: `root proxy ${self} ${shortage}`, limit: 'resources' };
  }

  /**
   * Evicts a connection to make room for the dial, unless the dial exceeds the user's own limits. The check allows some
   * headroom, because an evicted connection releases its quota asynchronously.
   */
  #admitByEviction(request: RouterDialRequest, evict: () => void): QuotaAdmission | undefined {
    const result = this.#checkCounts(request, true);
    if (result.kind === 'refused') return undefined;
    evict();
    return result;
  }

  #checkCounts(request: RouterDialRequest, hasHeadroom: boolean): QuotaAdmission {
    const { self, maxOpen, quotas, count } = this.#options;
    const { open, pending } = count();
    if (open + pending < maxOpen + (hasHeadroom ? RESUME_HEADROOM : 0))
      return quotas.enter(request, now(), hasHeadroom);
    const detail = `root proxy ${self} has reached its limit of ${maxOpen} connections; try again later or use another root proxy`;
    return { kind: 'refused', detail, sharesLimit: () => true, limit: 'connections' };
  }
}
