import { isDeepStrictEqual } from 'node:util';
import { RateQuota, suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import type { VersionedRecord } from '@xylem/pki';
import { findUnapprovableRules, isApprover, isRequestableRule } from '@xylem/policy';
import type { AccessRequestList, AccessRequestView } from '@xylem/api';
import {
  ACCESS_REQUESTS_PREFIX,
  decodeAccessRequest,
  getOriginalId,
  getRequestStatus,
  isRequestOpen,
  isStoredAsOpen,
  listRequestParts,
} from '../../store/records/access-request-record.ts';
import type { AccessRequestRecord } from '../../store/records/access-request-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import type { ListAgents } from './request-coverage.ts';
import { buildExtensionRecord, buildRequestRecords, readRequestText } from './request-input.ts';
import type { ExtensionInput, NewRequestInput } from './request-input.ts';
import {
  describeRequest,
  formatRequestScope,
  listPermittedActions,
  listRequestTargets,
  listRuleNames,
} from './request-view.ts';
import { EVENT_KINDS, toAuditEntry } from './request-events.ts';
import type { RequestAction } from './request-view.ts';
import type { RequestOutbox } from './request-outbox.ts';
import { listApprovals } from '../policy/temporary-rules.ts';
import { Collection } from '../../store/collection.ts';
import type { StoredRecord } from '../../store/collection.ts';
import {
  commitAudited,
  conflictError,
  mergeTransactions,
  planWrite,
  retryOnConflict,
} from '../../store/transaction.ts';
import { toPolicyUser } from '../../store/records/user-record.ts';

export interface AccessRequestServiceDeps {
  readonly store: RegistryStore;
  readonly activePolicy: ActivePolicy;
  readonly audit: AuditLog;
  readonly listAgents: ListAgents;
  readonly outbox: Pick<RequestOutbox, 'prepare'>;
}

const REQUEST_ID = /^[0-9a-f]{10}$/;
const ID_PREFIX = /^[0-9a-f]{4,9}$/;
const MAX_OPEN_PER_USER = 20;
const MAX_OPEN = 1_000;
/**
 * Limit on the nodes named in approved requests, because each becomes a rule in the policy that root proxies receive.
 */
const MAX_APPROVED_TARGETS = 2_000;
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
  readonly listAgents: ListAgents;
  readonly #deps: AccessRequestServiceDeps;
  readonly #rate = new RateQuota(NEW_REQUEST_RATE, MAX_RATE_LIMITED_USERS);
  readonly #requests: Collection<AccessRequestRecord>;
  readonly #timer: NodeJS.Timeout;
  #isSweeping = false;

  constructor(deps: AccessRequestServiceDeps) {
    this.#deps = deps;
    this.listAgents = deps.listAgents;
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
    const { activePolicy, listAgents } = this.#deps;
    const { requestContext: context } = activePolicy;
    const rank = (request: AccessRequestRecord): number =>
      ['approved', 'pending'].indexOf(getRequestStatus(request, context.nowMs));
    const visible = this.listVisible(user).sort((a, b) => rank(b) - rank(a) || b.requestedAtMs - a.requestedAtMs);
    const views: AccessRequestView[] = [];
    let bytes = 0;
    for (const request of visible) {
      const view = describeRequest(request, user, context, request.status === 'pending' ? listAgents : undefined);
      bytes += Buffer.byteLength(JSON.stringify(view)) + 1;
      if (bytes > MAX_LIST_BYTES) break;
      views.push(view);
    }
    const mayApprove = context.policy.rules
      .filter(isRequestableRule)
      .some((rule) => isApprover(context.policy, rule, user, activePolicy.getUserGroups(user)));
    return { requests: views, omitted: visible.length - views.length, mayApprove };
  }

  listVisible(user: string): AccessRequestRecord[] {
    return this.#deps.activePolicy.requests.filter((request) => this.#isVisible(request, user));
  }

  #isVisible(request: AccessRequestRecord, user: string): boolean {
    const { activePolicy } = this.#deps;
    return listPermittedActions(request, user, activePolicy.requestContext).length > 0 || activePolicy.mayAudit(user);
  }

  countPending(user: string): number {
    const { requests, requestContext: context } = this.#deps.activePolicy;
    const pending = requests.filter((request) => getRequestStatus(request, context.nowMs) === 'pending');
    return pending.filter((request) => describeRequest(request, user, context).actions.includes('approve')).length;
  }

  async show(id: string, user: string): Promise<AccessRequestView> {
    return this.#describe((await this.#readVisible(id, user)).record, user);
  }

  /** Stores a new request. If its rules have different approvers, stores one request for each set of approvers. */
  async create(input: NewRequestInput, user: string): Promise<readonly AccessRequestView[]> {
    const { activePolicy, listAgents } = this.#deps;
    const subject = [input.target ?? input.targets ?? input.labels ?? input.rule ?? ''].flat().join(', ');
    return this.#add(user, subject, () => buildRequestRecords(input, user, activePolicy.requestContext, listAgents));
  }

  /** Stores a request to extend the user's own approved access. */
  async extend(input: ExtensionInput, user: string): Promise<readonly AccessRequestView[]> {
    const { record } = await this.#readVisible(input.id, user);
    const context = this.#deps.activePolicy.requestContext;
    return this.#add(user, formatRequestScope(record), () => {
      if (record.user !== user || listPermittedActions(record, user, context).length === 0)
        throw new RegistryRequestError('denied', `only its requester can extend request ${record.id}`);
      const status = getRequestStatus(record, context.nowMs);
      if (status === 'approved' || this.#isContinued(record)) return [buildExtensionRecord(input, record, context)];
      const remedy = status === 'pending' ? 'wait for the decision' : 'make a new request';
      throw new RegistryRequestError('conflict', `request ${record.id} is ${status} and cannot be extended; ${remedy}`);
    });
  }

  /** Revoking approved access revokes the original request and all of its extensions. */
  async decide(action: RequestAction, id: string, user: string, comment: string): Promise<AccessRequestView> {
    const text = readRequestText(comment, 'comment');
    let isRevoking = false;
    return retryOnConflict(async () => {
      const read = await this.#readVisible(id, user);
      // Once this call has revoked the original request, the periodic sweep may revoke this extension first. Treat that
      // as success.
      if (isRevoking && read.record.status === 'revoked') {
        await this.#deps.activePolicy.waitForRequest(read.record);
        return this.#describe(read.record, user);
      }
      const next = { ...this.#applyAction(action, read.record, user), comment: text };
      isRevoking = action === 'revoke';
      // Revoke the related requests first, so that the command can be repeated if it fails halfway.
      if (action === 'revoke' && read.record.status !== 'pending') await this.#revokeRelated(next, user, text);
      return (await this.#write(read, next, user)) ? this.#describe(next, user) : undefined;
    });
  }

  /**
   * Revokes the open requests that name a node of a site, so that they cannot apply to a later site of that name.
   * Resolves with their IDs.
   */
  async revokeForSite(leaf: string, actor: string): Promise<string[]> {
    const named = (await this.#requests.list()).filter(
      (request) =>
        isRequestOpen(request, Date.now()) &&
        listRequestParts(request).some(({ targets = [] }) => targets.some((target) => target.leaf === leaf)),
    );
    await this.#revokeAll(named, actor.replace(/^user\//, ''), `the site ${leaf} was removed`);
    return named.map(({ id }) => id);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /**
   * Stores new requests. If an identical request is already pending, returns the pending request, so that a client can
   * retry safely.
   */
  async #add(
    user: string,
    subject: string,
    build: () => readonly AccessRequestRecord[],
  ): Promise<readonly AccessRequestView[]> {
    if (this.#rate.take(user, performance.now()).kind === 'refused')
      throw new RegistryRequestError(
        'unavailable',
        'rate limit exceeded for access requests; try again in a minute',
        '',
        { reason: 'too-many' },
      );
    const wanted = this.#validate(user, subject, build);
    const open = (await this.#requests.list()).filter((request) => isRequestOpen(request, Date.now()));
    const createdAtMs = this.#deps.activePolicy.user(user)?.createdAtMs ?? 0;
    const own = open.filter((request) => request.user === user && request.requestedAtMs >= createdAtMs);
    const records = wanted.map((record) => own.find((request) => asksTheSame(request, record)) ?? record);
    const added = records.filter((record) => wanted.includes(record));
    if (added.length > 0 && own.length + added.length > MAX_OPEN_PER_USER)
      throw new RegistryRequestError(
        'conflict',
        `you already have ${own.length} open requests, and the limit is ${MAX_OPEN_PER_USER}; revoke one first`,
      );
    if (added.length > 0 && open.length + added.length > MAX_OPEN)
      throw new RegistryRequestError(
        'conflict',
        `there are already ${open.length} open requests; ask an administrator`,
      );
    for (const record of added) {
      const read = await this.#requests.read(record.id);
      if (read.record !== undefined || !(await this.#write(read, record, user))) throw conflictError();
    }
    return records.map((record) => this.#describe(record, user));
  }

  #validate(
    user: string,
    subject: string,
    build: () => readonly AccessRequestRecord[],
  ): readonly AccessRequestRecord[] {
    try {
      return build();
    } catch (error) {
      if (error instanceof RegistryRequestError && error.code === 'denied') {
        const entry = { kind: 'access.refused', actor: `user/${user}`, subject } as const;
        this.#deps.audit.record({ ...entry, outcome: 'denied', details: { cause: error.message } });
      }
      throw error;
    }
  }

  async #revokeRelated(request: AccessRequestRecord, user: string, comment: string): Promise<void> {
    await this.#revokeAll(listRelated(await this.#requests.list(), request).filter(isStoredAsOpen), user, comment);
  }

  async #revokeAll(requests: readonly AccessRequestRecord[], user: string, comment: string): Promise<void> {
    for (const { id } of requests) {
      await retryOnConflict(async () => {
        const read = await this.#requests.read(id);
        if (read.record === undefined || !isRequestOpen(read.record, Date.now())) return true;
        const next = { ...read.record, status: 'revoked', revokedBy: user, comment } as const;
        return (await this.#write(read, next, user)) || undefined;
      });
    }
  }

  /**
   * Whether the request has expired but a related extension is still active. Users keep referring to the original ID.
   */
  #isContinued(request: AccessRequestRecord): boolean {
    const {
      requests,
      requestContext: { nowMs },
    } = this.#deps.activePolicy;
    if (request.decidedBy === undefined || getRequestStatus(request, nowMs) !== 'expired') return false;
    return listRelated(requests, request).some((each) => getRequestStatus(each, nowMs) === 'approved');
  }

  #applyAction(action: RequestAction, request: AccessRequestRecord, user: string): AccessRequestRecord {
    const context = this.#deps.activePolicy.requestContext;
    const refuse = (cause: string): RegistryRequestError => {
      const details = { request: request.id, cause };
      const entry = { kind: 'access.refused', actor: `user/${user}`, subject: formatRequestScope(request) } as const;
      this.#deps.audit.record({ ...entry, outcome: 'denied', details });
      return new RegistryRequestError('denied', cause);
    };
    if (!listPermittedActions(request, user, context).includes(action)) {
      const rules = listRuleNames(request).join(' and ');
      if (request.user !== user) throw refuse(`only the approvers of rule ${rules} can ${action} this request`);
      throw refuse(`you cannot ${action} your own request; ask another approver, or revoke it`);
    }
    const status = getRequestStatus(request, context.nowMs);
    if (action === 'revoke' && (isRequestOpen(request, context.nowMs) || this.#isContinued(request)))
      return { ...request, status: 'revoked', revokedBy: user };
    if (status !== 'pending') {
      const by = status === 'expired' ? undefined : (request.revokedBy ?? request.decidedBy);
      const state = by === undefined ? 'has expired' : `was already ${status} by ${by}`;
      throw new RegistryRequestError('conflict', `request ${request.id} ${state}`);
    }
    if (action === 'deny') return { ...request, status: 'denied', decidedBy: user };
    const rules = listApprovals(request, context).map(({ source }) => source);
    if (rules.length === 0)
      throw refuse(`the policy no longer lets ${request.user} make this request; deny it instead`);
    const approved = this.#deps.activePolicy.requests.filter(
      (each) => getRequestStatus(each, context.nowMs) === 'approved',
    );
    const named = [...approved, request].flatMap(listRequestTargets).length;
    if (listRequestTargets(request).length > 1 && named > MAX_APPROVED_TARGETS) {
      const problem = `approved requests would name more than ${MAX_APPROVED_TARGETS} nodes`;
      throw new RegistryRequestError(
        'conflict',
        `${problem}; revoke some requests, or ask the user to request labels or a whole rule instead`,
      );
    }
    // An extension adds to the remaining time, but the access never ends more than a rule's `maxDuration` from now.
    const startMs = Math.max(context.nowMs, ...listRelated(approved, request).map(({ untilMs }) => untilMs));
    const untilMs = Math.min(
      startMs + request.durationMs,
      ...rules.map(({ requestable }) => context.nowMs + requestable.maxDurationMs),
      Math.max(...rules.map((rule) => rule.untilMs ?? Infinity)),
    );
    return { ...request, status: 'approved', decidedBy: user, untilMs };
  }

  /** Reads a request by its ID or an ID prefix. A request that the user may not see is reported as not found. */
  async #readVisible(text: string, user: string): Promise<StoredRecord<AccessRequestRecord>> {
    const matches = ID_PREFIX.test(text) ? this.listVisible(user).filter((each) => each.id.startsWith(text)) : [];
    if (matches.length > 1)
      throw new RegistryRequestError('invalid', `${text} matches ${matches.length} requests; give more of the ID`);
    const id = matches[0]?.id ?? text;
    const read = REQUEST_ID.test(id) ? await this.#requests.find(id) : undefined;
    if (read && this.#isVisible(read.record, user)) return read;
    throw notFoundError(
      'invalid',
      'no access request with that ID is visible to you',
      suggest('see-requests', '', '', 'run: xylem access ls'),
    );
  }

  async #write(read: VersionedRecord<AccessRequestRecord>, next: AccessRequestRecord, user: string): Promise<boolean> {
    const { activePolicy, outbox } = this.#deps;
    const announcement = outbox.prepare(EVENT_KINDS[next.status], () => this.#describe(next, ''));
    const plan = mergeTransactions(planWrite(read, next), announcement.plan);
    if (!(await commitAudited(this.#deps, plan, toAuditEntry(next, user)))) return false;
    announcement.send();
    await activePolicy.waitForRequest(next);
    return true;
  }

  #describe(request: AccessRequestRecord, user: string): AccessRequestView {
    const { requestContext: context, users } = this.#deps.activePolicy;
    const view = describeRequest(request, user, context, this.#deps.listAgents);
    const unapprovable =
      view.status === 'pending' ? findUnapprovableRules(context.policy, users.map(toPolicyUser)) : [];
    const found = unapprovable.find((each) => view.rules.includes(each.rule) && each.users.includes(request.user));
    if (found === undefined) return view;
    const warning = `no other user can approve it; ask an administrator to add an approver to rule ${found.rule}`;
    return { ...view, warning };
  }

  /**
   * Marks requests as expired and deletes the oldest closed requests. Approved access expires on time even if this does
   * not run.
   */
  async #sweep(): Promise<void> {
    const { store, audit, activePolicy, outbox } = this.#deps;
    const { requests } = activePolicy;
    const extended = new Set(
      requests.filter((each) => isStoredAsOpen(each) && getOriginalId(each) !== each.id).map(getOriginalId),
    );
    const isDue = (request: AccessRequestRecord): boolean => isStoredAsOpen(request) && request.untilMs <= Date.now();
    for (const { id } of requests.filter(isDue)) {
      const read = await this.#requests.read(id);
      if (read.record === undefined || !isDue(read.record)) continue;
      const next = { ...read.record, status: 'expired' } as const;
      const announcement = outbox.prepare(EVENT_KINDS.expired, () => this.#describe(next, ''));
      // Every replica sweeps, and only the one whose write succeeds reports the expiry.
      if (!(await store.commit(mergeTransactions(planWrite(read, next), announcement.plan)))) continue;
      audit.record({ ...toAuditEntry(next, next.user), outcome: 'done' });
      announcement.send();
    }
    for (const original of requests.filter(({ status }) => status === 'revoked')) {
      // The extensions are revoked in writes of their own, which may not have happened.
      if (extended.has(original.id)) await this.#revokeRelated(original, original.revokedBy ?? original.user, '');
    }
    const closed = requests.filter((request) => !isStoredAsOpen(request));
    for (const { id } of closed.sort((a, b) => b.requestedAtMs - a.requestedAtMs).slice(MAX_CLOSED))
      await this.#requests.delete(id);
  }
}

/** Returns the other requests that share an original ID with `request`: the original request and its extensions. */
function listRelated(all: readonly AccessRequestRecord[], request: AccessRequestRecord): AccessRequestRecord[] {
  return all.filter((each) => each.id !== request.id && getOriginalId(each) === getOriginalId(request));
}

function asksTheSame(a: AccessRequestRecord, b: AccessRequestRecord): boolean {
  const describe = (request: AccessRequestRecord): readonly unknown[] => {
    const { id, status, durationMs, reason } = request;
    const originalId = getOriginalId(request);
    return [status, durationMs, reason, listRequestParts(request), originalId !== id && originalId];
  };
  return isDeepStrictEqual(describe(a), describe(b));
}
