import { createHash } from 'node:crypto';
import { suggest } from '@xylem/base';
import { formatNewestKeyReason } from '@xylem/api';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { compareUnchanged, decodeIdentity, getLineage, identityKey } from '@xylem/pki';
import type { IdentityRecord, PresentedCertificate, TransactionPlan, VersionedRecord } from '@xylem/pki';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, mergeTransactions, planWrite, retryOnConflict } from '../../store/transaction.ts';
import {
  PROXY_ID_PREFIX,
  RETURNS_PREFIX,
  RETURN_TTL_MS,
  decodeReturn,
  listValidRequests,
  returnKey,
} from './return-records.ts';
import type { ReturnRecord, ReturnRequest } from './return-records.ts';

/** One request of a returning machine, as shown to administrators. */
export interface ReturningMachine extends ReturnRequest {
  readonly identity: string;
  /** The time from the machine's last renewal to this request. */
  readonly awayMs: number;
  /** Whether another request was signed with the same old key. */
  readonly isKeyCopied: boolean;
  /** Whether a machine is connected under this name. Approving a superseded key would disconnect that machine. */
  readonly isNameConnected: boolean;
}

/** A renewal that needs approval, because the certificate expired too long ago or has been superseded. */
export interface LateRenewal {
  readonly presented: Pick<PresentedCertificate, 'issuedAtMs' | 'key'>;
  readonly superseded: ReturnRequest['superseded'];
  /** Called when a request with a superseded key is queued, unless the machine qualifies for an unattended return. */
  readonly onDuplicate: () => void;
  /** The fingerprint of the key to certify. */
  readonly key: string;
  readonly address: string;
}

/** An approved return. `plan` consumes the approval, and must be committed together with the certificate. */
export interface ReturnApproval {
  readonly plan: TransactionPlan;
  readonly details: { readonly device: string; readonly awayMs: number; readonly unattended?: true };
}

export interface ReturnQueueDeps {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly absenceMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

const ID_LENGTH = 12;
/**
 * Limit on machines that wait for approval. It is checked against the store mirror, so concurrent requests can exceed
 * it slightly.
 */
export const MAX_RETURNING_MACHINES = 1_000;
const MAX_REQUESTS_PER_IDENTITY = 3;
const POLL_AFTER_S = 5;
/**
 * Age at which a queued request may be evicted by a new request. A machine that does not persist writes presents a new
 * key at every boot.
 */
const DISPLACEABLE_AFTER_MS = 15_000;
/**
 * Delay before an unattended return, so that the holder of the newer key can reconnect, for example after a server
 * outage.
 */
const UNATTENDED_DELAY_MS = 45_000;
/**
 * A waiting agent polls at least twice in this time. A longer gap may be a server outage, and restarts
 * `UNATTENDED_DELAY_MS`.
 */
const MAX_POLL_GAP_MS = 60_000;

/**
 * Holds the machines that return after more than `authority.absenceMs`, or with a superseded key, until an
 * administrator decides. Methods reject with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export class ReturnQueue {
  /** Reports whether the holder of an identity's newest key may be connected. `openFleet` replaces this default. */
  isConnected: (identity: IdentityRecord) => boolean = () => true;
  readonly #deps: ReturnQueueDeps;
  /**
   * For each identity that waits for an unattended return, the period in which the holder of its newest key has been
   * offline. Times are monotonic.
   */
  readonly #absences = new Map<string, { readonly key: string; readonly from: number; readonly to: number }>();

  constructor(deps: ReturnQueueDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves with the approval of a renewal, or with undefined if a concurrent write prevented queueing.
   * Without an approval, this method queues the
   * renewal and rejects with `approval-pending`.
   */
  async admit(identity: IdentityRecord, renewal: LateRenewal): Promise<ReturnApproval | undefined> {
    const { store, now } = this.#deps;
    const read = await store.read(returnKey(identity.identity), decodeReturn);
    const requests = listValidRequests(read.record, identity, now());
    const unattended = this.#checkUnattended(identity, renewal);
    const known = requests.find(({ key }) => key === renewal.key);
    const request = known ?? (await this.#enqueue(read, requests, identity, renewal));
    if (request === undefined) return undefined;
    if (known === undefined && renewal.superseded !== undefined && unattended === undefined) renewal.onDuplicate();
    const isUnattended = known?.state === 'pending' && unattended === 'due';
    if (request.state !== 'approved' && !isUnattended) throw explainWait(request, identity, renewal);
    const details = { device: request.id, awayMs: now() - renewal.presented.issuedAtMs };
    return { plan: planWrite(read, undefined), details: { ...details, ...(isUnattended && { unattended: true }) } };
  }

  /** Returns the requests that can still be decided, sorted by identity. */
  async list(): Promise<readonly ReturningMachine[]> {
    const { store, now } = this.#deps;
    return (await store.list(RETURNS_PREFIX, decodeReturn)).flatMap(({ record }) => {
      if (record === undefined) return [];
      const identity = decodeIdentity(store.mirror.get(identityKey(record.identity)) ?? '');
      return this.#describe({ ...record, requests: [...listValidRequests(record, identity, now())] }, identity);
    });
  }

  /** Records a decision, on which the machine acts at its next request. Resolves with undefined for an unknown ID. */
  async decide(
    id: string,
    decision: 'approved' | 'denied' | 'removed',
    actor: string,
  ): Promise<ReturningMachine | undefined> {
    const { store, now } = this.#deps;
    const state = decision === 'removed' ? 'denied' : decision;
    const name = (await this.list()).find((each) => each.id === id)?.identity;
    if (name === undefined) return undefined;
    const decided = await retryOnConflict(async () => {
      const read = await store.read(returnKey(name), decodeReturn);
      const identity = await store.read(identityKey(name), decodeIdentity);
      const requests = listValidRequests(read.record, identity.record, now()).map((each) =>
        each.id === id ? { ...each, state, expiresAtMs: now() + RETURN_TTL_MS } : each,
      );
      const record = read.record && { ...read.record, requests };
      const machine = record && this.#describe(record, identity.record).find((each) => each.id === id);
      if (machine === undefined) return { machine };
      const kept = requests.filter((each) => decision !== 'removed' || each.id !== id);
      const write = planWrite(read, kept.length === 0 ? undefined : { ...record, requests: kept }, RETURN_TTL_MS);
      // A denial also turns off unattended return, because the machine could otherwise get in by retrying with another
      // key.
      const unmarked =
        decision === 'denied' &&
        identity.record?.lineage?.isUnattended === true &&
        markUnattended(identity.record, false);
      const plan = mergeTransactions(
        write,
        unmarked === false ? { compares: [compareUnchanged(identity)], steps: [] } : planWrite(identity, unmarked),
      );
      const { awayMs, key: keyFingerprint, address, requestedAtMs } = machine;
      const removed = decision === 'removed' && { removed: true };
      const details = { identity: name, awayMs, keyFingerprint, address, requestedAtMs, ...removed };
      const entry = { kind: `device.${state}`, actor, subject: id, details } as const;
      return (await commitAudited(this.#deps, plan, entry)) ? { machine } : undefined;
    });
    return decided.machine;
  }

  /** Sets whether an agent that presents a superseded key may return without approval. */
  async setUnattended(name: string, unattendedReturn: boolean, actor: string): Promise<void> {
    await retryOnConflict(async () => {
      const read = await this.#deps.store.read(identityKey(name), decodeIdentity);
      if (read.record === undefined || read.record.revoked !== undefined)
        throw notFoundError('invalid', 'the machine has not joined, or was removed', suggest('see-machines'));
      const plan = planWrite(read, markUnattended(read.record, unattendedReturn));
      const entry = { kind: 'machine.changed', actor, subject: name, details: { unattendedReturn } } as const;
      return (await commitAudited(this.#deps, plan, entry)) || undefined;
    });
  }

  /**
   * Plans the deletion of an identity's requests if all are pending. A machine that is still waiting sends its request
   * again.
   */
  async planWithdrawal(name: string): Promise<readonly TransactionPlan[]> {
    const read = await this.#deps.store.read(returnKey(name), decodeReturn);
    return read.record?.requests.every(({ state }) => state === 'pending') === true ? [planWrite(read, undefined)] : [];
  }

  /**
   * Returns undefined if the renewal needs approval. Otherwise returns `due` if the holder of the newest key has been
   * offline for long enough, and `early` if not.
   */
  #checkUnattended(record: IdentityRecord, { superseded }: LateRenewal): 'due' | 'early' | undefined {
    const { identity, key, issuedAtMs, notAfterMs } = record;
    if (superseded?.isVerified !== true) return undefined;
    const last = this.#absences.get(identity);
    this.#absences.delete(identity);
    const isLate = this.#deps.now() > notAfterMs + this.#deps.absenceMs;
    if (!getLineage(record).isUnattended || isLate || this.isConnected(record)) return undefined;
    const to = performance.now();
    const from = last?.key === key && to - last.to < MAX_POLL_GAP_MS ? last.from : to;
    if (to - from >= Math.min(UNATTENDED_DELAY_MS, (notAfterMs - issuedAtMs) / 4)) return 'due';
    this.#absences.set(identity, { key, from, to });
    return 'early';
  }

  #describe(
    { identity, renewedAtMs, requests }: ReturnRecord,
    holder: IdentityRecord | undefined,
  ): readonly ReturningMachine[] {
    return requests.map((request) => ({
      ...request,
      identity,
      awayMs: Math.max(1, request.requestedAtMs - (request.superseded?.issuedAtMs ?? renewedAtMs)),
      isKeyCopied: requests.length > 1,
      isNameConnected: request.superseded !== undefined && holder !== undefined && this.isConnected(holder),
    }));
  }

  async #enqueue(
    read: VersionedRecord<ReturnRecord>,
    queued: readonly ReturnRequest[],
    { identity, key: recordedKey }: IdentityRecord,
    { presented, key, address, superseded }: LateRenewal,
  ): Promise<ReturnRequest | undefined> {
    const { store, audit, now } = this.#deps;
    const old = queued.filter(({ requestedAtMs }) => now() - requestedAtMs >= DISPLACEABLE_AFTER_MS);
    const displaced = queued.some(({ state }) => state === 'pending')
      ? old.find(({ state }) => state === 'pending')
      : old[0];
    const others = queued.filter((each) => queued.length < MAX_REQUESTS_PER_IDENTITY || each !== displaced);
    if (others.length >= MAX_REQUESTS_PER_IDENTITY) {
      const detail = `${others.length} other machines have already asked to renew this certificate, which suggests that its key has been copied`;
      throw new RegistryRequestError('too-many', detail, 'an administrator can see them: xylem machines ls --devices');
    }
    // Exempt root proxies from the limit, because the waiting agents may need a root proxy in order to connect.
    const isProxy = identity.startsWith('proxy/');
    if (!isProxy && read.record === undefined && store.mirror.under(RETURNS_PREFIX).length >= MAX_RETURNING_MACHINES) {
      const detail = `${MAX_RETURNING_MACHINES} machines are already waiting for approval`;
      throw new RegistryRequestError('too-many', detail, 'an administrator can see them: xylem machines ls --pending');
    }
    const hash = createHash('sha256').update(`return ${identity} ${key}`).digest('hex').slice(0, ID_LENGTH);
    const id = isProxy ? `${PROXY_ID_PREFIX}${hash}` : hash;
    const times = { requestedAtMs: now(), expiresAtMs: now() + RETURN_TTL_MS };
    const request: ReturnRequest = { id, key, state: 'pending', address, superseded, ...times };
    const record = { identity, recordedKey, renewedAtMs: presented.issuedAtMs, requests: [...others, request] };
    if (!(await store.commit(planWrite(read, record, RETURN_TTL_MS)))) return undefined;
    const details = { identity, awayMs: request.requestedAtMs - record.renewedAtMs };
    audit.record({ kind: 'device.requested', actor: address, subject: id, outcome: 'done', details });
    return request;
  }
}

export function markUnattended(record: IdentityRecord, isUnattended: boolean): IdentityRecord {
  return { ...record, lineage: { ...getLineage(record), isUnattended } };
}

function explainWait(
  { id, state }: ReturnRequest,
  record: IdentityRecord,
  { presented, superseded }: LateRenewal,
): RegistryRequestError {
  const where = id.startsWith(PROXY_ID_PREFIX) ? ' on a registry' : '';
  const remedy = `an administrator can run${where}: xylem machines approve ${id}`;
  const denial = `an administrator denied the return of device ${id}`;
  // Some agents stop polling after `denied`, so a denied request with a superseded key gets `approval-pending` instead.
  if (state === 'denied' && superseded === undefined)
    return new RegistryRequestError('denied', denial, `${remedy}; then restart this service if it has stopped`);
  const cause = superseded ? 'a newer certificate of this identity exists' : 'its certificate expired too long ago';
  const detail = state === 'denied' ? denial : `device ${id} is waiting for approval, because ${cause}`;
  const hint = presented.key === record.previousKey && { reason: formatNewestKeyReason(record.key) };
  return new RegistryRequestError('approval-pending', detail, remedy, { retryAfter: POLL_AFTER_S, ...hint });
}
