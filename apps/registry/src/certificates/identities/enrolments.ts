import { setTimeout as sleep } from 'node:timers/promises';
import { AuditError } from '@xylem/audit';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import {
  announcesHandovers,
  decideRenewal,
  decodeIdentity,
  decodeRevocation,
  identityKey,
  planRenewal,
  revocationKey,
  compareUnchanged,
  CsrError,
  identityUri,
  parseIdentity,
  csrKeyFingerprint,
  isLogin,
  getRevocationCutoff,
  putRevocation,
  toCertificateTime,
} from '@xylem/pki';
import type {
  CertificateGrant,
  IdentityRecord,
  IssuanceDetails,
  TransactionPlan,
  VersionedRecord,
  EnrolmentRejection,
  Identity,
  SignedCertificate,
} from '@xylem/pki';
import type { Keyring } from '../ca/keyring.ts';
import { readPruningCutoff } from './prune-identities.ts';
import { RenewalAdmission } from './renewal-admission.ts';
import type { LateRenewal, ReturnQueue } from './returns.ts';
import { planSiteJoin } from './site-removals.ts';
import { buildCutRevocation, decideReturnSuccession, describeSuperseded } from './succession.ts';
import type { RenewedCertificate, Succession } from './succession.ts';
import { isStoreUnwritable } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { listPlannedLabels } from '../../store/records/label-record.ts';
import { mergeTransactions, retryOnConflict } from '../../store/transaction.ts';
import { assertNotShareSite } from './reserved-sites.ts';

export interface EnrolmentResult {
  /** The identity path in the certificate, such as `leaf/berlin/agent/a1`. */
  readonly identity: string;
  readonly generation: number;
  readonly certificate: SignedCertificate;
  readonly trustGeneration: number;
}

/** The parameters for issuing a certificate to a workload. The caller must have authenticated the workload. */
export interface WorkloadIssuance {
  /** The identity path of a service account or an agent. */
  readonly identity: string;
  /** PKCS #10 PEM. */
  readonly request: string;
  readonly address: string;
  /** Overrides the default lifetime of the certificate. */
  readonly ttlMs?: number;
  /** Returns the issue time to use instead of the current time. It is called only after `authorize` has succeeded. */
  readonly chooseIssueTime?: () => Promise<number>;
  /** For an agent, the key's fingerprint, or a value that prevents renewal. See `WORKLOAD_KEY_PREFIX`. */
  readonly recordedKey?: string;
  readonly succession?: Succession;
  readonly details: Readonly<Record<string, string | number>>;
  /** Given the identity's current record, decides whether an unwritable store only checks the conditions. */
  readonly mayGoUnrecorded?: (existing: IdentityRecord | undefined) => boolean;
  /**
   * Resolves with the conditions and writes to commit with the certificate. If it rejects, no certificate is issued.
   * Called for each attempt, with the fingerprint of the requested key and the identity's current record.
   */
  readonly authorize: (key: string, existing: IdentityRecord | undefined) => Promise<TransactionPlan>;
}

export interface EnrolmentServiceDeps {
  readonly domain: string;
  readonly store: RegistryStore;
  readonly keyring: Keyring;
  readonly audit: AuditLog;
  readonly returns: ReturnQueue;
  /** Lifetimes of certificates. */
  readonly certificateTtlMs: number;
  readonly userTtlMs: number;
  /** How long after expiry a certificate can still be renewed. */
  readonly absenceMs: number;
  /** Returns the wall-clock time in milliseconds. */
  readonly now: () => number;
  /** Called when two machines hold keys for the same identity. */
  readonly onDuplicateIdentity: (duplicates: DuplicateIdentity) => void;
}

/**
 * The IP addresses of two machines that share an identity: one holds the newest key, and the other used an older key.
 * An unknown address is an empty string.
 */
export interface DuplicateIdentity {
  readonly identity: string;
  readonly newer: string;
  readonly older: string;
}

const MS_PER_SECOND = 1_000;
const MAX_CLOCK_WAIT_MS = 2_000;
/** A timer can fire slightly before the wall clock has advanced by its delay. */
const TIMER_SLACK_MS = 10;

/**
 * Issues certificates for joins, renewals and logins. Each decision is committed atomically with its record. Methods
 * reject with a RegistryRequestError, a StoreDownError or an AuditError.
 */
export class EnrolmentService {
  readonly renewals = new RenewalAdmission();
  /** Runs before a newcomer's join makes the removal of its site final. `openFleet` replaces this default. */
  beforeSiteIsReused: (leaf: string) => Promise<void> = () => Promise.resolve();
  readonly #deps: EnrolmentServiceDeps;

  constructor(deps: EnrolmentServiceDeps) {
    this.#deps = deps;
  }

  /**
   * Renews a certificate, and reports a duplicate identity if the key has been superseded. If the
   * key is superseded or the certificate expired more than `absenceMs` ago, rejects with `approval-pending` until an
   * administrator has decided.
   */
  async renew(
    certificate: RenewedCertificate,
    generation: number,
    request: string,
    address: string,
  ): Promise<EnrolmentResult> {
    const { store, domain, absenceMs, returns, now } = this.#deps;
    // A renewed certificate of a share would outlive the login from which it was issued.
    if (isLogin(certificate.identity) || certificate.identity.kind === 'share') {
      throw new RegistryRequestError('invalid', 'user certificates cannot be renewed', 'log in again: xylem login');
    }
    const name = formatIdentityPath(certificate.identity, domain);
    const key = await this.fingerprintRequest(request);
    return retryOnConflict(async () => {
      const identity = await store.read(identityKey(name), decodeIdentity);
      const revocation = await store.read(revocationKey(name), decodeRevocation);
      const renewal = {
        identity: name,
        presented: certificate,
        key,
        generation,
        isFormat1: certificate.isFormat1 ?? false,
        isFromRetiredRoot: certificate.isFromRetiredRoot ?? false,
      };
      const isUnknown = (identity.record?.generation ?? 0) === 0;
      const cutoffMs = isUnknown ? await readPruningCutoff(store, now()) : 0;
      const decide = (gracePeriodMs: number): CertificateGrant | EnrolmentRejection =>
        decideRenewal(renewal, identity, revocation.record, now(), gracePeriodMs);
      const decision = decide(Math.min(absenceMs, now() - cutoffMs));
      // Offer a refused renewal for approval only if the identity has a record. Without a record, the key may have been
      // revoked or superseded.
      const { record } = identity;
      if (decision.kind === 'refused' && record !== undefined && !isUnknown) {
        const superseded = decision.code === 'replaced' ? describeSuperseded(certificate, record) : undefined;
        const next = { kind: 'granted', identity: name, generation: record.generation + 1, repeat: false } as const;
        const grant = superseded === undefined ? decide(Infinity) : next;
        const revokedBeforeMs = getRevocationCutoff(record, revocation.record);
        const late = { presented: certificate, key, request, address, superseded, revokedBeforeMs };
        if (grant.kind === 'granted') return this.#readmit(grant, { ...identity, record }, late);
      }
      if (decision.kind === 'refused') {
        if (decision.code === 'replaced') this.#reportDuplicate(identity.record, address);
        return this.refuse(decision, name, name);
      }
      // A machine that repeats its last renewal holds the newest key, so withdraw its pending return requests.
      const withdrawal = decision.repeat ? await returns.planWithdrawal(name) : [];
      return this.issue(
        { ...decision, mayGoUnrecorded: true },
        request,
        address,
        (issued) => mergeTransactions(planRenewal(decision, identity, certificate.key, issued), ...withdrawal),
        {
          kind: 'identity.renewed',
          actor: name,
          details: { address, previousKeyFingerprint: certificate.key },
        },
      );
    });
  }

  /** Issues a certificate to a returning machine once `ReturnQueue` admits the machine. */
  async #readmit(
    grant: CertificateGrant,
    identity: VersionedRecord<IdentityRecord> & { readonly record: IdentityRecord },
    renewal: Omit<LateRenewal, 'onDuplicate'> & { readonly request: string; readonly revokedBeforeMs: number },
  ): Promise<EnrolmentResult | undefined> {
    const { presented, request, address, superseded, revokedBeforeMs } = renewal;
    const onDuplicate = (): void => this.#reportDuplicate(identity.record, address);
    const approval = await this.#deps.returns.admit(identity.record, { ...renewal, onDuplicate });
    if (approval === undefined) return undefined;
    const displaces = superseded !== undefined && approval.details.unattended !== true;
    const succession = decideReturnSuccession(identity.record, presented.key, revokedBeforeMs, displaces);
    const buildPlan = (issued: IssuanceDetails): TransactionPlan =>
      mergeTransactions(planRenewal(grant, identity, presented.key, issued), approval.plan);
    // Audit the return as a join. A restore replays the key of a join, so a backup cannot reinstate the old key.
    const line = { kind: 'identity.joined', actor: address, details: approval.details, change: {} } as const;
    return this.issue({ ...grant, succession }, request, address, buildPlan, line);
  }

  /**
   * Issues a certificate to a user whom the caller has authenticated.
   *
   * @param user The record that authentication was based on. No certificate is issued if it has changed since.
   */
  async issueUser(
    user: VersionedRecord<{ readonly name: string }>,
    request: string,
    address: string,
  ): Promise<EnrolmentResult> {
    const { store } = this.#deps;
    const name = `user/${user.record?.name ?? ''}`;
    await this.fingerprintRequest(request);
    return retryOnConflict(async () => {
      const identity = await store.read(identityKey(name), decodeIdentity);
      const { record } = identity;
      const grant: CertificateGrant = {
        kind: 'granted',
        identity: name,
        generation: (record?.generation ?? 0) + 1,
        repeat: false,
      };
      const buildPlan = (issued: IssuanceDetails): TransactionPlan => {
        const plan = planRenewal(grant, identity, '', issued);
        return { ...plan, compares: [...plan.compares, compareUnchanged(user)] };
      };
      return this.issue(grant, request, address, buildPlan, {
        kind: 'user.login',
        actor: name,
        details: { address },
        // An empty `change` tells a restore that this release logs single sign-ons as separate events.
        change: {},
      });
    });
  }

  /** Issues a certificate to a workload. Also rejects with the errors of `authorize`. */
  async issueToWorkload(issuance: WorkloadIssuance): Promise<EnrolmentResult> {
    const { identity: name, request, address, ttlMs, chooseIssueTime, recordedKey, succession } = issuance;
    const key = await this.fingerprintRequest(request);
    const details = { ...issuance.details, address };
    return retryOnConflict(async () => {
      const identity = await this.#deps.store.read(identityKey(name), decodeIdentity);
      const { generation = 0, issuedAtMs: lastIssuedAtMs = 0 } = identity.record ?? {};
      const conditions = await issuance.authorize(key, identity.record);
      const grant: CertificateGrant = { kind: 'granted', identity: name, generation: generation + 1, repeat: false };
      const buildPlan = (issued: IssuanceDetails): TransactionPlan => {
        // The recorded time never decreases, because a certificate that is newer than its record counts as renewable.
        const issuedAtMs = Math.max(issued.issuedAtMs, lastIssuedAtMs);
        const plan = planRenewal(grant, identity, '', { ...issued, issuedAtMs, key: recordedKey ?? issued.key });
        // Skip the compare-and-swap for a service account. Its logins are independent, and parallel jobs would
        // conflict.
        return mergeTransactions(recordedKey === undefined ? { ...plan, compares: [] } : plan, conditions);
      };
      const isRefresh = recordedKey !== undefined && identity.record?.key === recordedKey;
      const agentKind = isRefresh ? 'identity.renewed' : 'identity.joined';
      const kind = recordedKey === undefined ? 'user.login' : agentKind;
      const actor = kind === 'identity.joined' ? address : name;
      const line = { kind, actor, details, change: { key: recordedKey } } as const;
      const options = {
        ttlMs,
        chooseIssueTime,
        succession,
        mayGoUnrecorded: issuance.mayGoUnrecorded?.(identity.record),
      };
      return this.issue({ ...grant, ...options }, request, address, buildPlan, line);
    });
  }

  /** Signs a certificate and commits it with `buildPlan`'s writes. Resolves with undefined after a conflict. */
  async issue(
    grant: CertificateGrant & {
      readonly ttlMs?: number | undefined;
      readonly succession?: Succession | undefined;
      readonly chooseIssueTime?: WorkloadIssuance['chooseIssueTime'];
      /** Whether an unwritable store only checks the plan's conditions. `decideRenewal` accepts the newer key later. */
      readonly mayGoUnrecorded?: boolean | undefined;
    },
    request: string,
    address: string,
    buildPlan: (issued: IssuanceDetails) => TransactionPlan,
    line: {
      readonly kind: 'identity.joined' | 'identity.renewed' | 'user.login';
      readonly actor: string;
      readonly details: Readonly<Record<string, string | number | boolean>>;
      readonly change?: object;
    },
  ): Promise<EnrolmentResult | undefined> {
    const { keyring, store, domain } = this.#deps;
    const identity = parseIdentity([`spiffe://${domain}/${grant.identity}`], domain);
    if (identity.kind === 'problem') throw new RegistryRequestError('invalid', 'invalid name', '');
    if (identity.kind === 'agent') assertNotShareSite(identity.leaf);
    const ttlMs = grant.ttlMs ?? (identity.kind === 'user' ? this.#deps.userTtlMs : this.#deps.certificateTtlMs);
    await this.#waitPastRevocation(grant.identity);
    const { cut, buildLineage } = grant.succession ?? {};
    // Wait for the next second, because a revocation can distinguish two certificates only by their issue times in
    // seconds.
    const waitMs =
      cut === undefined ? 0 : toCertificateTime(cut.issuedAtMs) + MS_PER_SECOND + TIMER_SLACK_MS - this.#deps.now();
    if (waitMs > 0) await sleep(Math.min(waitMs, MAX_CLOCK_WAIT_MS));
    const chosenAtMs = await grant.chooseIssueTime?.();
    const trust = keyring.trust.generation;
    const certificate = await keyring.issuer.sign(identity, request, ttlMs, chosenAtMs);
    const { keyFingerprint: key, issuedAtMs, notAfterMs, root } = certificate;
    const follows = announcesHandovers(request) && { followsHandovers: true as const };
    const issuance = { key, issuedAtMs, notAfterMs, root, trust, address, ...follows };
    const lineage = buildLineage && { lineage: buildLineage(issuance) };
    const revocation = cut && buildCutRevocation(grant.identity, issuedAtMs, cut.reason, lineage?.lineage);
    const steps = revocation === undefined ? [] : [putRevocation(revocation, this.#deps.now())];
    const isAgentJoin = line.kind === 'identity.joined' && identity.kind === 'agent';
    const site = isAgentJoin ? await planSiteJoin(store, identity.leaf, grant.identity) : undefined;
    if (isAgentJoin && site?.undoesRemoval === false) await this.beforeSiteIsReused(identity.leaf);
    const plan = mergeTransactions(
      buildPlan({ ...issuance, ...lineage }),
      { compares: [], steps },
      ...(site ? [site.plan] : []),
    );
    const isCurrent = await store.commit(plan).catch((error: unknown) => {
      if (grant.mayGoUnrecorded !== true || !isStoreUnwritable(error)) throw error;
      return store.commit({ compares: plan.compares, steps: [] });
    });
    if (!isCurrent) return undefined;
    // Log the key's details, which a restore needs to determine each identity's current key and each ID token's bound
    // key.
    const isKeyLogged = line.kind !== 'user.login' || 'idToken' in line.details;
    const issued = { issuedAtMs, notAfterMs, ...(isKeyLogged && { keyFingerprint: key, root, ...follows }) };
    await this.#audit({
      ...line,
      subject: grant.identity,
      outcome: 'done',
      details: { ...line.details, generation: grant.generation, repeat: grant.repeat, ...issued },
      change: line.change && {
        ...line.change,
        labels: listPlannedLabels(plan),
        ...lineage,
        ...(cut && { cut: cut.reason }),
        ...(site?.undoesRemoval && { undoesRemoval: true }),
      },
    });
    return { identity: grant.identity, generation: grant.generation, certificate, trustGeneration: trust };
  }

  /**
   * Rejects unless the entry is written, which withholds the certificate. The client can safely retry with the same key.
   * The entry of a renewal waits in memory instead, because tunnels depend on renewals.
   */
  async #audit(entry: AuditEntry): Promise<void> {
    const { audit } = this.#deps;
    await audit.commit(entry).catch((error: unknown) => {
      if (entry.kind !== 'identity.renewed' || !(error instanceof AuditError || isStoreUnwritable(error))) throw error;
      audit.record(entry);
    });
  }

  /**
   * Waits until the next whole second after the identity's revocation. Issue times have one-second precision, so a
   * certificate issued sooner would be treated as revoked. The wait also covers a small clock skew between replicas.
   *
   * A revocation at exactly a whole second is waited for too. `decideRenewal` takes a lineage that starts at the time
   * of the revocation to mean that the join caused it.
   */
  async #waitPastRevocation(name: string): Promise<void> {
    const { store, now } = this.#deps;
    const { record } = await store.read(revocationKey(name), decodeRevocation);
    if (record === undefined) return;
    const waitMs = toCertificateTime(record.beforeMs) + MS_PER_SECOND - now();
    if (waitMs <= 0) return;
    if (waitMs > MAX_CLOCK_WAIT_MS) {
      throw new RegistryRequestError(
        'unavailable',
        "this identity's revocation time is in the future; the registries' clocks may be out of sync",
        'try again',
      );
    }
    await sleep(waitMs + TIMER_SLACK_MS);
  }

  #reportDuplicate(record: IdentityRecord | undefined, older: string): void {
    if (record === undefined) return;
    const { identity, address: newer, generation } = record;
    const details = { newer, older, generation };
    this.#deps.audit.record({
      kind: 'identity.rivals',
      actor: identity,
      subject: identity,
      outcome: 'denied',
      details,
    });
    this.#deps.onDuplicateIdentity({ identity, newer, older });
  }

  refuse(decision: CertificateGrant | EnrolmentRejection, actor: string, subject: string): never {
    if (decision.kind !== 'refused')
      throw new Error('bug in registry: a certificate was approved without an identity record');
    const { code, detail, remedy } = decision;
    this.recordRefusal(code, actor, subject);
    throw new RegistryRequestError(code, detail, remedy);
  }

  recordRefusal(code: string, actor: string, subject: string): void {
    // The subject of an unknown token is its hash. Shorten the hash to the token's fingerprint.
    const shortSubject = /^[0-9a-f]{64}$/.test(subject) ? subject.slice(0, 8) : subject;
    this.#deps.audit.record({
      kind: 'identity.refused',
      actor,
      subject: shortSubject,
      outcome: 'denied',
      details: { code },
    });
  }

  /** Verifies a certificate request and returns the fingerprint of its key. Rejects with a RegistryRequestError. */
  async fingerprintRequest(request: string): Promise<string> {
    try {
      return await csrKeyFingerprint(request);
    } catch (error) {
      if (!(error instanceof CsrError)) throw error;
      throw new RegistryRequestError(
        'invalid',
        error.message,
        'send a PEM-encoded PKCS #10 request with an ECDSA P-256 key',
        {
          cause: error,
        },
      );
    }
  }
}

/** Returns an identity's SPIFFE path without the domain, such as `user/alice`. */
export function formatIdentityPath(identity: Identity, domain: string): string {
  return identityUri(identity, domain).slice(`spiffe://${domain}/`.length);
}
