import { buildGroupUpdates } from '@xylem/policy';
import type { SiteLabelMap } from '@xylem/policy/labels';
import { REVOCATIONS_PREFIX, TRUST_KEY, decodeRevocation, decodeTrust, trustPem } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';
import type { registry as wire } from '@xylem/wire/registry';
import { ACME_KEYS, readAcmeCertificate } from '../../certificates/web/acme/records.ts';
import type { BrowserKeys } from '../../certificates/ca/browser-keys.ts';
import { readDistrustedRoots } from '../../certificates/ca/distrusted-roots.ts';
import { readSelfSigned } from '../../certificates/web/self-signed.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import type { RollbackHold } from '../../store/rollback-hold.ts';
import { buildLabelUpdates } from './label-updates.ts';

export type SecurityPolicyFields = Pick<
  wire.Security,
  | 'policyVersion'
  | 'published'
  | 'keyedHosts'
  | 'appKeys'
  | 'passthroughHosts'
  | 'limitedPublications'
  | 'expiringPublications'
  | 'shares'
  | 'appsWithOptions'
  | 'appPins'
  | 'http2'
  | 'approvedRequests'
  | 'pendingRequests'
  | 'rules'
  | 'userLoginsDigest'
  | 'isOnHold'
  | 'isRolledBack'
>;

type GroupsByUser = ReadonlyMap<string, readonly string[]>;

type Listener = (message: wire.SessionResponse) => void;

export interface SecurityBroadcasterOptions {
  readonly mirror: StoreMirror;
  readonly policy: () => SecurityPolicyFields;
  /** The same map is returned until a membership changes. */
  readonly groups: () => GroupsByUser;
  /**
   * Returns the trusted labels, or undefined if they are unreadable. The same map is returned until the labels change.
   */
  readonly labels: () => SiteLabelMap | undefined;
  /** Whether an identity is a user who is disabled or was removed. */
  readonly isDeactivated: (identity: string) => boolean;
  readonly browserKeys: Pick<BrowserKeys, 'proxyKeys'>;
  /** Brings `policy`, `groups` and `labels` up to date with the mirror. Returns false if they already were. */
  readonly flushPolicy: () => boolean;
  readonly signCheckpoint: () => string | undefined;
  readonly findHold?: () => RollbackHold | undefined;
}

/**
 * Sends the trusted roots, revocations, policy and labels to each root proxy after the welcome message and after every
 * change. Of the labels and the group memberships, only those that have changed are sent.
 */
export class SecurityBroadcaster {
  readonly #options: SecurityBroadcasterOptions;
  /** For each listener, whether it reads group updates. */
  readonly #listeners = new Map<Listener, boolean>();
  readonly #stop: () => void;
  #last: wire.Security | undefined;
  #groups: GroupsByUser = new Map();
  #labels: SiteLabelMap | undefined;
  #changedAt = 0n;
  #checkedAt = 0n;
  #checkpoint: string | undefined;

  constructor(options: SecurityBroadcasterOptions) {
    this.#options = options;
    this.#stop = options.mirror.onChange(() => this.#changed());
  }

  /** Calls the listener with the current state, if loaded, and on every change. Returns an unsubscribe function. */
  subscribe(listener: Listener, readsGroupUpdates = false): () => void {
    const entry: Listener = (message) => listener(message);
    this.#listeners.set(entry, readsGroupUpdates);
    if (this.#last !== undefined) {
      this.#sendLabels(undefined, [entry]);
      this.#send(this.#last, new Map(), [[entry, readsGroupUpdates]]);
    }
    return () => void this.#listeners.delete(entry);
  }

  /** Checks for changes that do not come from the store mirror. */
  refresh(): void {
    // Send nothing before the initial load, because root proxies would take the empty state as authoritative.
    if (this.#last !== undefined) this.#changed();
  }

  /**
   * Sends pending changes without waiting for the mirror's batched notification. Returns the revision of the last
   * change sent.
   */
  flush(): bigint {
    this.#options.flushPolicy();
    if (this.#checkedAt !== this.#options.mirror.revision) this.refresh();
    return this.#changedAt;
  }

  close(): void {
    this.#stop();
    this.#listeners.clear();
  }

  #changed(): void {
    const next = this.#read();
    const [last, before, groups] = [this.#last, this.#groups, this.#options.groups()];
    this.#checkedAt = next.revision;
    this.#updateLabels(last === undefined);
    // Most store changes are joins and renewals, which do not affect this message.
    if (last !== undefined && groups === before && sameContent(last, next)) return;
    // If the cached policy lagged behind the store, rebuild the message. Otherwise it would carry an old policy with
    // the latest revision, and could override a newer message from another registry.
    if (this.#options.flushPolicy()) return this.#changed();
    this.#markChange();
    this.#last = { ...next, checkpoint: this.#checkpoint };
    this.#groups = groups;
    this.#send(this.#last, before, [...this.#listeners]);
  }

  /** @param before The memberships that the listeners have. */
  #send(security: wire.Security, before: GroupsByUser, listeners: readonly (readonly [Listener, boolean])[]): void {
    let updates: readonly wire.GroupUpdate[] | undefined;
    let groups: wire.UserGroups[] | undefined;
    for (const [listener, readsGroupUpdates] of listeners) {
      if (readsGroupUpdates) {
        updates ??= buildGroupUpdates(before, this.#groups);
        for (const value of updates) listener({ kind: { $case: 'groups', value } });
        listener({ kind: { $case: 'security', value: { ...security, usesGroupUpdates: true } } });
      } else {
        groups ??= [...this.#groups].map(([user, own]) => ({ user, groups: [...own] }));
        listener({ kind: { $case: 'security', value: { ...security, groups } } });
      }
    }
  }

  #markChange(): void {
    this.#changedAt = this.#options.mirror.revision;
    this.#checkpoint = this.#options.signCheckpoint();
  }

  #updateLabels(isFirst: boolean): void {
    const before = this.#labels;
    this.#labels = this.#options.labels();
    if (this.#labels !== before) this.#markChange();
    else if (!isFirst) return;
    if (this.#listeners.size > 0) this.#sendLabels(before, [...this.#listeners.keys()]);
  }

  #sendLabels(before: SiteLabelMap | undefined, listeners: readonly Listener[]): void {
    for (const value of buildLabelUpdates(before, this.#labels, this.#options.mirror.revision))
      for (const listener of listeners)
        listener({ kind: { $case: 'labels', value: { ...value, checkpoint: this.#checkpoint } } });
  }

  #read(): wire.Security {
    const { mirror, policy, browserKeys, isDeactivated } = this.#options;
    const trustText = mirror.get(TRUST_KEY);
    const page = readAcmeCertificate(mirror);
    const trust = trustText === undefined ? undefined : decodeTrust(trustText);
    const stored = mirror.under(REVOCATIONS_PREFIX).flatMap((text) => decodeRevocation(text) ?? []);
    const hold = this.#options.findHold?.();
    return {
      ...policy(),
      groups: [],
      revision: mirror.revision,
      revocations: [...stored, ...(hold ? listLostRevocations(hold) : [])].map((record) => ({
        ...record,
        beforeMs: BigInt(record.beforeMs),
        ...(isDeactivated(record.identity) && { isDeactivated: true }),
      })),
      trust: trust === undefined ? '' : trustPem(trust),
      trustGeneration: BigInt(trust?.generation ?? 0),
      distrustedRoots: readDistrustedRoots(mirror) || undefined,
      pageCertificate: page && { chain: page.cert, key: page.key },
      selfSigned: readSelfSigned(mirror),
      acmeKeyAuthorizations: [...mirror.under(ACME_KEYS.httpChallenge(''))],
      browserKeys: browserKeys.proxyKeys,
    };
  }
}

function listLostRevocations({ revoked, rollback }: RollbackHold): RevocationRecord[] {
  const cause = { beforeMs: rollback.detectedAtMs, reason: 'the store was rolled back' };
  return revoked.map((user) => ({ identity: `user/${user}`, ...cause }));
}

/** Compares two messages without serializing the policy, because the policy can be a megabyte and this runs often. */
function sameContent(a: wire.Security, b: wire.Security): boolean {
  return (
    a.rules === b.rules &&
    a.isOnHold === b.isOnHold &&
    a.isRolledBack === b.isRolledBack &&
    a.distrustedRoots === b.distrustedRoots &&
    a.userLoginsDigest === b.userLoginsDigest &&
    a.selfSigned === b.selfSigned &&
    a.shares === b.shares &&
    a.appsWithOptions === b.appsWithOptions &&
    serializeContent(a) === serializeContent(b)
  );
}

function serializeContent(security: wire.Security): string {
  const { policyVersion, revocations, trust, trustGeneration } = security;
  const { pageCertificate, browserKeys, published } = security;
  return JSON.stringify([
    String(policyVersion),
    revocations.map(({ beforeMs, ...rest }) => [String(beforeMs), rest]),
    trust,
    String(trustGeneration),
    pageCertificate,
    browserKeys?.keySet,
    published,
    security.keyedHosts,
    security.appKeys,
    security.passthroughHosts,
    security.limitedPublications,
    security.expiringPublications,
    security.appPins,
    security.http2,
    security.acmeKeyAuthorizations,
    security.approvedRequests,
    security.pendingRequests,
  ]);
}
