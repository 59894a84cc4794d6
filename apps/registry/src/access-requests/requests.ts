import { RateQuota } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import type { VersionedRecord } from '@xylem/pki';
import { formatAccessDuration, formatExpiry } from '@xylem/policy';
import type { AccessRequestList, AccessRequestView } from '@xylem/api';
import {
  ACCESS_REQUESTS_PREFIX,
  decodeAccessRequest,
  getRequestStatus,
  isRequestOpen,
  isStoredAsOpen,
} from './access-request-record.ts';
import type { AccessRequestRecord } from './access-request-record.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import { RegistryRequestError, notFoundError } from '../errors.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { buildRequestRecord, readRequestText } from './request-input.ts';
import type { NewRequestInput } from './request-input.ts';
import { describeRequest, formatRequestTarget, listPermittedActions } from './request-view.ts';
import type { RequestAction } from './request-view.ts';
import { findRuleOfRequest } from '../policy/temporary-rules.ts';
import { Collection } from '../store/collection.ts';
import type { StoredRecord } from '../store/collection.ts';
import { commitAudited, conflictError, planWrite, retryOnConflict } from '../store/transaction.ts';
import type { ChangeEntry } from '../store/transaction.ts';

export interface AccessRequestServiceDeps {
  readonly store: RegistryStore;
  readonly activePolicy: ActivePolicy;
  readonly audit: AuditLog;
  /** Called once for each change that this replica stored. It must not block. */
  readonly announce: (event: AccessEventKind, request: AccessRequestView) => void;
}

const EVENT_KINDS = {
  pending: 'access.requested',
  approved: 'access.approved',
  denied: 'access.denied',
  revoked: 'access.revoked',
  expired: 'access.expired',
} as const;
export type AccessEventKind = (typeof EVENT_KINDS)[keyof typeof EVENT_KINDS];

const REQUEST_ID = /^[0-9a-f]{10}$/;
const MAX_OPEN_PER_USER = 20;
const MAX_OPEN = 1_000;
/** Number of closed requests that are kept. The audit log has the full history. */
const MAX_CLOSED = 1_000;
const NEW_REQUEST_RATE = { perSecond: 0.1, burst: 30 } as const;
const MAX_RATE_LIMITED_USERS = 10_000;
/** The CLI accepts responses of up to 64 KiB. */
const MAX_LIST_BYTES = 60 * 1_024;
const SWEEP_INTERVAL_MS = 1_000;

/**
 * Stores access requests and the decisions on them. Each change is a compare-and-swap, so only the first of two
 * concurrent decisions applies. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export class AccessRequestService {
  readonly #deps: AccessRequestServiceDeps;
  readonly #rate = new RateQuota(NEW_REQUEST_RATE, MAX_RATE_LIMITED_USERS);
  readonly #requests: Collection<AccessRequestRecord>;
  readonly #timer: NodeJS.Timeout;
  #isSweeping = false;

  constructor(deps: AccessRequestServiceDeps) {
    this.#deps = deps;
    this.#requests = new Collection(deps.store, ACCESS_REQUESTS_PREFIX, decodeAccessRequest);
    this.#timer = setInterval(() => {
      if (this.#isSweeping) return;
      this.#isSweeping = true;
      // A sweep that fails is repeated at the next interval.
      void this.#sweep()
        .catch(() => undefined)
        .finally(() => (this.#isSweeping = false));
    }, SWEEP_INTERVAL_MS).unref();
  }

  /** Returns the requests that the user may see: pending ones, then approved ones, then the rest, newest first. */
  list(user: string): AccessRequestList {
    const { requestContext: context } = this.#deps.activePolicy;
    const rank = (request: AccessRequestRecord): number =>
      ['approved', 'pending'].indexOf(getRequestStatus(request, context.nowMs));
    const visible = this.listVisible(user).sort((a, b) => rank(b) - rank(a) || b.requestedAtMs - a.requestedAtMs);
    const views: AccessRequestView[] = [];
    let bytes = 0;
    for (const request of visible) {
      const view = describeRequest(request, user, context);
      bytes += Buffer.byteLength(JSON.stringify(view)) + 1;
      if (bytes > MAX_LIST_BYTES) break;
      views.push(view);
    }
    return { requests: views, omitted: visible.length - views.length };
  }

  listVisible(user: string): AccessRequestRecord[] {
    return this.#deps.activePolicy.requests.filter((request) => this.#isVisible(request, user));
  }

  #isVisible(request: AccessRequestRecord, user: string): boolean {
    const { activePolicy } = this.#deps;
    return listPermittedActions(request, user, activePolicy.requestContext).length > 0 || activePolicy.mayAudit(user);
  }

  /** Returns the number of requests that the user can approve now. */
  countPending(user: string): number {
    const { requests, requestContext: context } = this.#deps.activePolicy;
    const pending = requests.filter((request) => getRequestStatus(request, context.nowMs) === 'pending');
    return pending.filter((request) => describeRequest(request, user, context).actions.includes('approve')).length;
  }

  async show(id: string, user: string): Promise<AccessRequestView> {
    return this.#describe((await this.#readVisible(id, user)).record, user);
  }

  /**
   * Stores a new request. If the same request is already pending, returns that one, so that a client can retry safely.
   */
  async create(input: NewRequestInput, user: string): Promise<AccessRequestView> {
    if (this.#rate.take(user, performance.now()).kind === 'refused')
      throw new RegistryRequestError(
        'unavailable',
        'rate limit exceeded for access requests; try again in a minute',
        '',
        { reason: 'too-many' },
      );
    const record = this.#validate(input, user);
    const open = (await this.#requests.list()).filter((request) => isRequestOpen(request, record.requestedAtMs));
    const createdAtMs = this.#deps.activePolicy.user(user)?.createdAtMs ?? 0;
    const own = open.filter((request) => request.user === user && request.requestedAtMs >= createdAtMs);
    const fields = ['status', 'leaf', 'node', 'port', 'rule', 'durationMs', 'reason'] as const;
    const same = own.find((request) => fields.every((field) => request[field] === record[field]));
    if (same !== undefined) return this.#describe(same, user);
    if (own.length >= MAX_OPEN_PER_USER)
      throw new RegistryRequestError(
        'conflict',
        `you already have ${MAX_OPEN_PER_USER} open requests; revoke one first`,
      );
    if (open.length >= MAX_OPEN)
      throw new RegistryRequestError('conflict', `there are already ${MAX_OPEN} open requests; ask an administrator`);
    const read = await this.#requests.read(record.id);
    if (read.record === undefined && (await this.#write(read, record, user))) return this.#describe(record, user);
    throw conflictError();
  }

  async decide(action: RequestAction, id: string, user: string, comment: string): Promise<AccessRequestView> {
    const text = readRequestText(comment, 'comment');
    return retryOnConflict(async () => {
      const read = await this.#readVisible(id, user);
      const next = { ...this.#applyAction(action, read.record, user), comment: text };
      return (await this.#write(read, next, user)) ? this.#describe(next, user) : undefined;
    });
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #validate(input: NewRequestInput, user: string): AccessRequestRecord {
    try {
      return buildRequestRecord(input, user, this.#deps.activePolicy.requestContext);
    } catch (error) {
      if (error instanceof RegistryRequestError && error.code === 'denied') {
        const entry = { kind: 'access.refused', actor: `user/${user}`, subject: input.target } as const;
        this.#deps.audit.record({ ...entry, outcome: 'denied', details: { cause: error.message } });
      }
      throw error;
    }
  }

  #applyAction(action: RequestAction, request: AccessRequestRecord, user: string): AccessRequestRecord {
    const context = this.#deps.activePolicy.requestContext;
    const refuse = (cause: string): RegistryRequestError => {
      const details = { request: request.id, cause };
      const entry = { kind: 'access.refused', actor: `user/${user}`, subject: formatRequestTarget(request) } as const;
      this.#deps.audit.record({ ...entry, outcome: 'denied', details });
      return new RegistryRequestError('denied', cause);
    };
    if (!listPermittedActions(request, user, context).includes(action)) {
      if (request.user !== user) throw refuse(`only the approvers of rule ${request.rule} can ${action} this request`);
      throw refuse(`you cannot ${action} your own request; ask another approver, or revoke it`);
    }
    const status = getRequestStatus(request, context.nowMs);
    if (action === 'revoke' && isRequestOpen(request, context.nowMs))
      return { ...request, status: 'revoked', revokedBy: user };
    if (status !== 'pending') {
      const by = status === 'expired' ? undefined : (request.revokedBy ?? request.decidedBy);
      const state = by === undefined ? 'has expired' : `was already ${status} by ${by}`;
      throw new RegistryRequestError('conflict', `request ${request.id} ${state}`);
    }
    if (action === 'deny') return { ...request, status: 'denied', decidedBy: user };
    const rule = findRuleOfRequest(request, context);
    if (rule === undefined)
      throw refuse(`the policy no longer lets ${request.user} make this request; deny it instead`);
    const untilMs = Math.min(context.nowMs + request.durationMs, rule.untilMs ?? Infinity);
    return { ...request, status: 'approved', decidedBy: user, untilMs };
  }

  /** Reads an access request. If the user may not see the request, it is reported as not found. */
  async #readVisible(id: string, user: string): Promise<StoredRecord<AccessRequestRecord>> {
    const read = REQUEST_ID.test(id) ? await this.#requests.find(id) : undefined;
    if (read && this.#isVisible(read.record, user)) return read;
    throw notFoundError('invalid', 'no access request with that ID is visible to you; run: xylem access ls');
  }

  async #write(read: VersionedRecord<AccessRequestRecord>, next: AccessRequestRecord, user: string): Promise<boolean> {
    const { activePolicy, announce } = this.#deps;
    if (!(await commitAudited(this.#deps, planWrite(read, next), toAuditEntry(next, user)))) return false;
    announce(EVENT_KINDS[next.status], this.#describe(next, ''));
    await activePolicy.waitForRequest(next);
    return true;
  }

  #describe(request: AccessRequestRecord, user: string): AccessRequestView {
    return describeRequest(request, user, this.#deps.activePolicy.requestContext);
  }

  /**
   * Marks requests as expired and deletes the oldest closed requests. Approved access expires on time even if this does
   * not run.
   */
  async #sweep(): Promise<void> {
    const { audit, activePolicy, announce } = this.#deps;
    const { requests } = activePolicy;
    const isDue = (request: AccessRequestRecord): boolean => isStoredAsOpen(request) && request.untilMs <= Date.now();
    for (const { id } of requests.filter(isDue)) {
      const read = await this.#requests.read(id);
      if (read.record === undefined || !isDue(read.record)) continue;
      const next = { ...read.record, status: 'expired' } as const;
      // Every replica sweeps, and only the one whose write succeeds reports the expiry.
      if (!(await this.#requests.replace(read, next))) continue;
      audit.record({ ...toAuditEntry(next, next.user), outcome: 'done' });
      announce(EVENT_KINDS.expired, this.#describe(next, ''));
    }
    const closed = requests.filter((request) => !isStoredAsOpen(request));
    for (const { id } of closed.sort((a, b) => b.requestedAtMs - a.requestedAtMs).slice(MAX_CLOSED))
      await this.#requests.delete(id);
  }
}

function toAuditEntry(request: AccessRequestRecord, user: string): ChangeEntry {
  const { id, status, rule, reason, comment = '' } = request;
  return {
    kind: EVENT_KINDS[status],
    actor: `user/${user}`,
    subject: formatRequestTarget(request),
    details: {
      request: id,
      requester: request.user,
      rule,
      duration: formatAccessDuration(request.durationMs),
      reason,
      ...(status === 'approved' && { until: formatExpiry(request.untilMs) }),
      ...(status === 'expired' ? { wasApproved: request.decidedBy !== undefined } : comment !== '' && { comment }),
    },
  };
}
