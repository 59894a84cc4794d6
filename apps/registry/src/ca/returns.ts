import { createHash } from 'node:crypto';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import { compareUnchanged, decodeIdentity, identityKey } from '@xylem/pki';
import type { IdentityRecord, PresentedCertificate, TransactionPlan, VersionedRecord } from '@xylem/pki';
import type { RegistryStore } from '../store/registry-store.ts';
import { commitAudited, planWrite, retryOnConflict } from '../store/transaction.ts';
import {
  PROXY_ID_PREFIX,
  RETURNS_PREFIX,
  RETURN_TTL_MS,
  decodeReturn,
  listValidRequests,
  returnKey,
} from './return-records.ts';
import type { ReturnRecord, ReturnRequest } from './return-records.ts';

/** One request of a returning machine, for administrators. */
export interface ReturningMachine extends ReturnRequest {
  readonly identity: string;
  /** The time from its last renewal to this request. */
  readonly awayMs: number;
  /** Whether another request was signed with the same old key. */
  readonly isKeyCopied: boolean;
}

/** A renewal that would be granted if the certificate had expired more recently. */
export interface LateRenewal {
  readonly presented: Pick<PresentedCertificate, 'issuedAtMs'>;
  /** The fingerprint of the key to certify. */
  readonly key: string;
  readonly address: string;
}

/** An approval. `plan` spends it, and must be committed with the certificate. */
export interface ReturnApproval {
  readonly plan: TransactionPlan;
  readonly details: { readonly device: string; readonly awayMs: number };
}

export interface ReturnQueueDeps {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
}

const ID_LENGTH = 12;
/** The count comes from the mirror, so requests that arrive together can exceed it slightly. */
export const MAX_RETURNING_MACHINES = 1_000;
const MAX_REQUESTS_PER_IDENTITY = 3;
const POLL_AFTER_S = 5;

/**
 * Holds the machines that return after more than `authority.absenceMs` until an administrator decides. Methods reject
 * with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export class ReturnQueue {
  readonly #deps: ReturnQueueDeps;

  constructor(deps: ReturnQueueDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves with the approval of a renewal, or with undefined if it lost a race. Without an approval, it queues the
   * renewal and rejects with `approval-pending`.
   */
  async admit(identity: IdentityRecord, renewal: LateRenewal): Promise<ReturnApproval | undefined> {
    const { store, now } = this.#deps;
    const read = await store.read(returnKey(identity.identity), decodeReturn);
    const requests = listValidRequests(read.record, identity, now());
    const request =
      requests.find(({ key }) => key === renewal.key) ?? (await this.#enqueue(read, requests, identity, renewal));
    if (request === undefined) return undefined;
    const { id, state } = request;
    const command = `xylem machines approve ${id}`;
    if (state === 'denied') {
      const remedy = `an administrator can still approve it (${command}); then restart this service`;
      throw new RegistryRequestError('denied', `an administrator denied the return of device ${id}`, remedy);
    }
    if (state === 'pending') {
      const detail = `device ${id} is waiting for approval, because its certificate expired too long ago`;
      const where = id.startsWith(PROXY_ID_PREFIX) ? ' on a registry' : '';
      const remedy = `an administrator can run${where}: ${command}`;
      throw new RegistryRequestError('approval-pending', detail, remedy, { retryAfter: POLL_AFTER_S });
    }
    return { plan: planWrite(read, undefined), details: { device: id, awayMs: now() - renewal.presented.issuedAtMs } };
  }

  /** Returns the requests that can still be decided, sorted by identity. */
  async list(): Promise<readonly ReturningMachine[]> {
    const { store, now } = this.#deps;
    return (await store.list(RETURNS_PREFIX, decodeReturn)).flatMap(({ record }) => {
      if (record === undefined) return [];
      const identity = decodeIdentity(store.mirror.get(identityKey(record.identity)) ?? '');
      return describeRequests({ ...record, requests: [...listValidRequests(record, identity, now())] });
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
      const machine = record && describeRequests(record).find((each) => each.id === id);
      if (machine === undefined) return { machine };
      const kept = requests.filter((each) => decision !== 'removed' || each.id !== id);
      const write = planWrite(read, kept.length === 0 ? undefined : { ...record, requests: kept }, RETURN_TTL_MS);
      const plan = { ...write, compares: [...write.compares, compareUnchanged(identity)] };
      const { awayMs, key: keyFingerprint, address, requestedAtMs } = machine;
      const removed = decision === 'removed' && { removed: true };
      const details = { identity: name, awayMs, keyFingerprint, address, requestedAtMs, ...removed };
      const entry = { kind: `device.${state}`, actor, subject: id, details } as const;
      return (await commitAudited(this.#deps, plan, entry)) ? { machine } : undefined;
    });
    return decided.machine;
  }

  async #enqueue(
    read: VersionedRecord<ReturnRecord>,
    others: readonly ReturnRequest[],
    { identity, key: recordedKey }: IdentityRecord,
    { presented, key, address }: LateRenewal,
  ): Promise<ReturnRequest | undefined> {
    const { store, audit, now } = this.#deps;
    if (others.length >= MAX_REQUESTS_PER_IDENTITY) {
      const detail = `${others.length} other machines have asked to return with this key, so it was copied`;
      throw new RegistryRequestError('too-many', detail, 'an administrator can see them: xylem devices ls');
    }
    // Agents may need a root proxy to get in, so a full queue never keeps one out.
    const isProxy = identity.startsWith('proxy/');
    if (!isProxy && read.record === undefined && store.mirror.under(RETURNS_PREFIX).length >= MAX_RETURNING_MACHINES) {
      const detail = `${MAX_RETURNING_MACHINES} machines are already waiting for approval`;
      throw new RegistryRequestError('too-many', detail, 'an administrator can see them: xylem machines ls --pending');
    }
    const hash = createHash('sha256').update(`return ${identity} ${key}`).digest('hex').slice(0, ID_LENGTH);
    const id = isProxy ? `${PROXY_ID_PREFIX}${hash}` : hash;
    const times = { requestedAtMs: now(), expiresAtMs: now() + RETURN_TTL_MS };
    const request: ReturnRequest = { id, key, state: 'pending', address, ...times };
    const record = { identity, recordedKey, renewedAtMs: presented.issuedAtMs, requests: [...others, request] };
    if (!(await store.commit(planWrite(read, record, RETURN_TTL_MS)))) return undefined;
    const details = { identity, awayMs: request.requestedAtMs - record.renewedAtMs };
    audit.record({ kind: 'device.requested', actor: address, subject: id, outcome: 'done', details });
    return request;
  }
}

function describeRequests({ identity, renewedAtMs, requests }: ReturnRecord): readonly ReturningMachine[] {
  return requests.map((request) => ({
    ...request,
    identity,
    awayMs: Math.max(1, request.requestedAtMs - renewedAtMs),
    isKeyCopied: requests.length > 1,
  }));
}
