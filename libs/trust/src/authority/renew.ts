import { refused } from './join.ts';
import type { Grant, IssuedFacts, Refusal } from './join.ts';
import { identityKey, revocationKey, rosterKey } from './keys.ts';
import { unchanged, encodeRecord } from './records.ts';
import type { Plan, Read } from './records.ts';
import type { IdentityRecord, RevocationRecord } from './types.ts';

/** What the holder of a certificate asks for. */
export interface RenewAsk {
  readonly identity: string;
  /** The certificate that was shown, genuine and perhaps over: fingerprint of its key, its issue and its end. */
  readonly shown: { readonly key: string; readonly issuedAtMs: number; readonly notAfterMs: number };
  /** The certificate was signed by a format 1 intermediate CA, which is trusted only for the key on record. */
  readonly isFormat1?: boolean;
  /** Fingerprint of the key that the new certificate is to be for. */
  readonly key: string;
  /** What the client says that the shown one has; only used to go on after a restore. */
  readonly generation: number;
}

/** Bound on what a client may claim. */
const MAX_CLAIMED_GENERATION = 2 ** 40;
const REJOIN = 'make a token that names it (xylem tokens add --name) and join again';

/**
 * Whether a certificate may be renewed. The key on record renews, as does one that is newer than a store restored from a backup. An
 * older key is `replaced`: the newer holder stays in.
 *
 * @param absenceMs How long after its end a certificate still renews.
 */
export function decideRenewal(
  ask: RenewAsk,
  identity: Read<IdentityRecord>,
  revocation: RevocationRecord | undefined,
  nowMs: number,
  absenceMs: number,
): Grant | Refusal {
  const { record } = identity;
  const { shown } = ask;
  if (record?.revoked !== undefined || (revocation !== undefined && shown.issuedAtMs < revocation.beforeMs)) {
    return refused('revoked', 'the identity was revoked by an administrator', REJOIN);
  }
  if (ask.key === shown.key) {
    return refused('invalid', 'the request is for the key of the certificate that was shown', 'use a new key');
  }
  if (record !== undefined && shown.key === record.previousKey && ask.key === record.key) {
    return granted(ask, record.generation, true);
  }
  if (ask.isFormat1 === true && shown.key !== record?.key) {
    return refused('replaced', 'the format 1 certificate is not the latest one issued to this identity', REJOIN);
  }
  const isNewest = record === undefined || shown.key === record.key || shown.issuedAtMs > record.issuedAtMs;
  if (!isNewest) {
    const detail = 'another machine has a newer certificate of this identity';
    return refused('replaced', detail, `stop one of the two; to go on here, ${REJOIN}`);
  }
  if (nowMs > shown.notAfterMs + absenceMs) {
    return refused('absent', 'the certificate ended too long ago', REJOIN);
  }
  if (shown.key === record?.key) return granted(ask, record.generation + 1, false);
  const known = Math.max(record?.generation ?? 0, Math.min(ask.generation, MAX_CLAIMED_GENERATION));
  return granted(ask, known + 1, false);
}

export function renewalPlan(grant: Grant, identity: Read<IdentityRecord>, shownKey: string, issued: IssuedFacts): Plan {
  const record: IdentityRecord = {
    identity: grant.identity,
    generation: grant.generation,
    previousKey: shownKey,
    revoked: undefined,
    ...issued,
  };
  return {
    compares: [unchanged(identity)],
    steps: [{ type: 'put', key: identity.key, value: encodeRecord(record), lease: 0n }],
  };
}

/**
 * Takes an identity back, whether it has joined or not: its certificates count no longer and do not renew, and an agent is missed no
 * longer. A token that names it lets it join again.
 *
 * @param keepMs Longest life of a certificate: so long the revocation is told to those who check certificates.
 */
export function revokePlan(
  name: string,
  identity: Read<IdentityRecord>,
  reason: string,
  nowMs: number,
  keepMs: number,
): Plan {
  const record = identity.record ?? neverJoined(name, nowMs);
  // The replica that gave the newest certificate may have a clock that is ahead, or have given it for longer than is usual now.
  const beforeMs = Math.max(nowMs, record.key === '' ? 0 : record.issuedAtMs + 1);
  const ttlMs = Math.max(keepMs, record.notAfterMs - nowMs);
  const revocation: RevocationRecord = { identity: name, beforeMs, reason };
  const revoked: IdentityRecord = { ...record, revoked: { atMs: nowMs, reason } };
  return {
    compares: [unchanged(identity)],
    steps: [
      { type: 'put', key: identityKey(name), value: encodeRecord(revoked), lease: 0n },
      { type: 'putFor', key: revocationKey(name), value: encodeRecord(revocation), ttlMs },
      { type: 'delete', key: rosterKey(name) },
    ],
  };
}

function neverJoined(identity: string, nowMs: number): IdentityRecord {
  const none = { key: '', previousKey: '', root: '', trust: 0, address: '', revoked: undefined };
  return { identity, generation: 0, issuedAtMs: nowMs, notAfterMs: nowMs, ...none };
}

function granted(ask: RenewAsk, generation: number, repeat: boolean): Grant {
  return { kind: 'granted', identity: ask.identity, generation, repeat };
}
