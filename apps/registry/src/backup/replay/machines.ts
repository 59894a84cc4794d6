/** Replays the joins and revocations of agents and root proxies. */
import { isName } from '@xylem/base';
import {
  IDENTITIES_PREFIX,
  MAX_CREDENTIAL_LIFETIME_MS,
  activeRoot,
  createUnknownIdentity,
  decodeIdentity,
  decodeLineage,
  encodeRecord,
  getLineage,
  interruptLineage,
  startLineage,
  identityKey,
  inventoryKey,
  toCertificateTime,
} from '@xylem/pki';
import type { IdentityRecord, TrustRecord } from '@xylem/pki';
import * as z from 'zod';
import { buildCutRevocation } from '../../certificates/identities/succession.ts';
import { formatWorkloadOwner } from '../../certificates/identities/workload-owner.ts';
import { ASSUMED_CERTIFICATE_TTL_MS } from '../../machines/inventory/unknown-agents.ts';
import type { ReplayEvent } from './events.ts';
import type { LoggedChange } from './logged-change.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type MachineEvent = ReplayEvent<'machines'>;

/** Maximum assumed delay between issuing a certificate and logging it. Used for events that lack the issue time. */
const ISSUE_DELAY_MS = 10_000;
const MISUSE_REASON = 'a withdrawn credential obtained a certificate for this name after a rollback';

/** The `key` of the identity record. For a workload, the truncated `details` may not suffice to derive the key. */
const keyChange = z.object({ key: z.string() });
const siteChange = z.object({ site: z.string() });
const successionChange = z.object({ lineage: z.unknown().transform(decodeLineage), cut: z.string().optional() });

/** Returns the names in an agent's identity, or undefined for any other text. */
export function parseAgent(identity: string): { readonly leaf: string; readonly agent: string } | undefined {
  const [, leaf = '', agent = ''] = /^leaf\/([^/]+)\/agent\/([^/]+)$/.exec(identity) ?? [];
  return isName(leaf) && isName(agent) ? { leaf, agent } : undefined;
}

/** @param misuses The events that needed a withdrawn credential. The certificates that they issued are revoked. */
export function replayMachines(
  store: RestoredStore,
  events: readonly MachineEvent[],
  trust: TrustRecord,
  misuses: ReadonlySet<LoggedChange>,
): void {
  const own = events.filter(({ subject }) => !subject.startsWith('user/'));
  for (const [identity, ofMachine] of Map.groupBy(own, ({ subject }) => subject)) {
    if (
      parseAgent(identity) !== undefined ||
      (identity.startsWith('proxy/') && isName(identity.slice('proxy/'.length)))
    )
      replayMachine(store, identity, ofMachine, trust, misuses);
    else for (const event of ofMachine) store.cannotReplay(event, 'does not name an agent or root proxy');
  }
  // Assume the latest possible expiry, because any machine may hold certificates that neither the backup nor the logs
  // record.
  const latestExpiryMs = store.nowMs + MAX_CREDENTIAL_LIFETIME_MS;
  for (const [key, record] of store.list(IDENTITIES_PREFIX, decodeIdentity))
    if (!record.identity.startsWith('user/')) store.put(key, encodeRecord({ ...record, latestExpiryMs }));
}

function replayMachine(
  store: RestoredStore,
  identity: string,
  all: readonly MachineEvent[],
  trust: TrustRecord,
  misuses: ReadonlySet<LoggedChange>,
): void {
  const saved = store.get(identityKey(identity), decodeIdentity);
  const changedAtMs = Math.max(saved?.issuedAtMs ?? 0, saved?.revoked?.atMs ?? 0);
  const events = all.filter((event) => !store.includes(event, changedAtMs));
  if (events.length === 0) return;
  const origin = { root: activeRoot(trust).fingerprint, trust: trust.generation };
  let record = saved ?? { ...createUnknownIdentity(identity, 0), ...origin };
  let [misusedAtMs, hasHolder] = [0, false];
  for (const event of events) {
    if (event.kind !== 'identity.revoked' && misuses.has(event)) misusedAtMs = event.atMs;
    else if (event.kind !== 'identity.revoked') {
      record = applySuccession(store, record, event);
      hasHolder ||= event.kind === 'identity.joined';
    } else {
      const reason = event.reason;
      record = { ...record, revoked: { atMs: event.atMs, reason } };
      store.revoke({ identity, beforeMs: event.atMs, reason });
      store.withdrawn.add(`${identity}: revoked`);
    }
  }
  if (record.revoked === undefined && saved?.revoked !== undefined) {
    suggestJoin(store, identity, 'is revoked in the backup, and joined again');
    record = { ...record, revoked: saved.revoked };
  } else if (record.revoked === undefined && store.withdrawn.delete(`${identity}: revoked`)) {
    store.withdrawn.add(`${identity}: revoked the certificates from before it joined again`);
  }
  if (misusedAtMs > 0 && record.revoked === undefined)
    record = hasHolder ? revokeOtherHolders(store, record, misusedAtMs) : revokeMisusedName(store, record);
  store.put(identityKey(identity), encodeRecord(record));
  if (record.revoked === undefined) return;
  store.revoke({ identity, beforeMs: store.nowMs, reason: record.revoked.reason });
  store.delete(inventoryKey(identity));
}

function revokeMisusedName(store: RestoredStore, record: IdentityRecord): IdentityRecord {
  store.withdrawn.add(`${record.identity}: revoked, because ${MISUSE_REASON}`);
  suggestJoin(store, record.identity, 'joined or renewed with a withdrawn credential');
  return { ...record, revoked: { atMs: store.nowMs, reason: MISUSE_REASON } };
}

/**
 * Revokes the certificates that others obtained for a name after the rollback. A revocation covers everything issued
 * before its time, so it may cover the certificate of the rightful holder too. Only that holder can then renew.
 *
 * @param record Has the key of the rightful holder.
 */
function revokeOtherHolders(store: RestoredStore, record: IdentityRecord, misusedAtMs: number): IdentityRecord {
  const { identity } = record;
  store.withdrawn.add(`${identity}: revoked the certificates that another machine obtained after the rollback`);
  if (misusedAtMs < toCertificateTime(record.issuedAtMs)) {
    store.revoke(buildCutRevocation(identity, record.issuedAtMs, MISUSE_REASON, record.lineage));
    return record;
  }
  const lineage = { ...getLineage(record), isComplete: false, cutAtMs: store.nowMs };
  store.revoke({ identity, beforeMs: store.nowMs, reason: MISUSE_REASON, lastingBeforeMs: lineage.sinceMs });
  suggestJoin(store, identity, 'is offline until it next renews its certificate, or joins again');
  // A certificate that is newer than its record could be renewed.
  return { ...record, issuedAtMs: store.nowMs, lineage };
}

function suggestJoin(store: RestoredStore, identity: string, problem: string): void {
  const agent = parseAgent(identity);
  const scope = agent === undefined ? ['--role', 'proxy'] : ['--site', agent.leaf];
  const command = xylem('tokens', 'add', ...scope, '--name', identity.slice(identity.lastIndexOf('/') + 1));
  store.lost.push({ text: `${identity} ${problem}`, command });
}

/** Marks every machine as possibly holding a newer key than its record. Used when the logs may lack a renewal. */
export function markKeysUnverified(store: RestoredStore): void {
  for (const [key, record] of store.list(IDENTITIES_PREFIX, decodeIdentity))
    if (!record.identity.startsWith('user/'))
      store.put(key, encodeRecord({ ...record, isKeyUnverified: true, lineage: interruptLineage(record) }));
}

/** Applies a certificate issuance, including its lineage and any revocation of the identity's earlier certificates. */
function applySuccession(store: RestoredStore, before: IdentityRecord, event: MachineEvent): IdentityRecord {
  const record = applyIssuance(before, event);
  const { lineage, cut: reason } = successionChange.safeParse(event.change).data ?? {};
  if (reason !== undefined && store.revoke(buildCutRevocation(record.identity, record.issuedAtMs, reason, lineage)))
    store.withdrawn.add(`${record.identity}: revoked the certificates from before it joined again`);
  // An event without a lineage starts one if it is a join.
  const isJoin = event.kind === 'identity.joined' && event.values.awayMs === undefined;
  return { ...record, lineage: lineage ?? (isJoin ? startLineage(record) : getLineage(before)) };
}

/**
 * Records the logged key, so that a certificate with an earlier key cannot be renewed. Newer certificates remain
 * renewable.
 */
function applyIssuance(record: IdentityRecord, event: MachineEvent): IdentityRecord {
  const lifetimeMs = record.issuedAtMs === 0 ? ASSUMED_CERTIFICATE_TTL_MS : record.notAfterMs - record.issuedAtMs;
  const notAfterMs = event.values.notAfterMs ?? event.atMs + lifetimeMs;
  const [issuer, subject] = [event.values.issuer, event.values.sub];
  const owner = issuer === undefined || subject === undefined ? undefined : formatWorkloadOwner(issuer, subject);
  const key = keyChange.safeParse(event.change).data?.key ?? owner ?? event.values.keyFingerprint;
  const previousKey = event.values.previousKeyFingerprint;
  // A renewal may be logged without its key.
  const unverified = key === undefined && { isKeyUnverified: true as const };
  if (event.kind === 'identity.renewed' && record.generation > 0 && previousKey === undefined)
    return { ...record, notAfterMs: Math.max(record.notAfterMs, notAfterMs), ...unverified };
  const { followsHandovers: _follows, isKeyUnverified: _unverified, site: earlierSite, ...kept } = record;
  const site = event.values.token === undefined ? earlierSite : siteChange.safeParse(event.change).data?.site;
  // After a renewal, the previous certificate stays usable in case the response was lost.
  const earliestMs = event.kind === 'identity.joined' ? event.atMs - ISSUE_DELAY_MS : event.atMs - lifetimeMs;
  return {
    ...kept,
    ...unverified,
    ...(site !== undefined && { site }),
    ...(event.values.followsHandovers === true && { followsHandovers: true as const }),
    root: event.values.root ?? record.root,
    generation: event.values.generation ?? record.generation + 1,
    key: key ?? '',
    previousKey: previousKey ?? '',
    issuedAtMs: event.values.issuedAtMs ?? Math.max(record.issuedAtMs, earliestMs),
    notAfterMs,
    revoked: event.kind === 'identity.joined' ? undefined : record.revoked,
  };
}
