/**
 * Replays the return requests of machines whose certificates had expired. Denials are kept. All other requests are
 * dropped, because an approval may have been used or withdrawn.
 */
import { decodeIdentity, identityKey } from '@xylem/pki';
import {
  RETURNS_PREFIX,
  RETURN_TTL_MS,
  decodeReturn,
  listValidRequests,
  returnKey,
} from '../../certificates/identities/return-records.ts';
import type { ReturnRecord, ReturnRequest } from '../../certificates/identities/return-records.ts';
import { markUnattended } from '../../certificates/identities/returns.ts';
import type { ReplayEvent } from './events.ts';
import type { RestoredStore } from './restored-store.ts';

interface Denial extends Pick<ReturnRecord, 'identity' | 'renewedAtMs'> {
  readonly request: ReturnRequest;
}

/**
 * Call this after replaying the identities, because a return request is valid only for the key in the identity's
 * record.
 */
export function replayReturns(store: RestoredStore, events: readonly ReplayEvent<'returns'>[]): void {
  const denials = new Map<string, Denial>();
  for (const record of store.list(RETURNS_PREFIX, decodeReturn).values()) {
    const { identity, renewedAtMs } = record;
    for (const request of listValidRequests(record, store.get(identityKey(identity), decodeIdentity), store.nowMs))
      if (request.state === 'denied') denials.set(request.id, { identity, renewedAtMs, request });
  }
  const saved = new Set(denials.keys());
  for (const event of events) {
    const denial = readDenial(event);
    const unmarked = event.values.unattendedReturn === false ? event.subject : denial?.identity;
    if (unmarked !== undefined && !store.includes(event)) endUnattendedReturn(store, unmarked);
    if (denial === undefined) denials.delete(event.subject);
    else denials.set(event.subject, denial);
  }
  for (const key of store.list(RETURNS_PREFIX, String).keys()) store.delete(key);
  for (const [identity, all] of Map.groupBy(denials.values(), (denial) => denial.identity)) {
    const record = store.get(identityKey(identity), decodeIdentity);
    if (record === undefined || record.revoked !== undefined) continue;
    // A request is void if the identity has received a certificate since the request was made.
    const kept = all.filter(
      ({ request }) => store.nowMs < request.expiresAtMs && record.issuedAtMs < request.requestedAtMs,
    );
    const [first] = kept;
    if (first === undefined) continue;
    const requests = kept.map(({ request }) => request);
    const restored: ReturnRecord = { identity, recordedKey: record.key, renewedAtMs: first.renewedAtMs, requests };
    store.put(returnKey(identity), JSON.stringify(restored), RETURN_TTL_MS);
    for (const { id } of requests) if (!saved.has(id)) store.withdrawn.add(`device ${id}: denied`);
  }
}

function endUnattendedReturn(store: RestoredStore, identity: string): void {
  const record = store.get(identityKey(identity), decodeIdentity);
  if (record?.lineage?.isUnattended !== true) return;
  store.put(identityKey(identity), JSON.stringify(markUnattended(record, false)));
  store.withdrawn.add(`${identity}: no longer returns unattended`);
}

/** Returns undefined for an approval, for the removal of a request, and for a device with a fleet token. */
function readDenial(event: ReplayEvent<'returns'>): Denial | undefined {
  const [identity, key] = [event.values.identity, event.values.keyFingerprint];
  if (event.kind !== 'device.denied' || event.values.removed === true) return undefined;
  if (identity === undefined || key === undefined) return undefined;
  const requestedAtMs = event.values.requestedAtMs ?? event.atMs;
  const times = { requestedAtMs, expiresAtMs: event.atMs + RETURN_TTL_MS };
  return {
    identity,
    renewedAtMs: requestedAtMs - (event.values.awayMs ?? 0),
    request: { id: event.subject, key, state: 'denied', address: event.values.address ?? '', ...times },
  };
}
