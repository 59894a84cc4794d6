/**
 * The stored requests of agents and root proxies that return after more than `authority.absenceMs`, or with a
 * superseded key. They have a key prefix of their own, because earlier releases delete a device record that has no
 * fleet token.
 */
import { AUTHORITY_PREFIX, getLineage } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';

export const RETURNS_PREFIX = `${AUTHORITY_PREFIX}returns/`;
/**
 * Prefix of a root proxy's device ID, so that authorization can recognize the approval of a root proxy from the ID
 * alone.
 */
export const PROXY_ID_PREFIX = 'proxy-';
/** How long a request or a decision lasts. A machine that is still waiting then asks again. */
export const RETURN_TTL_MS = 7 * 24 * 3_600_000;

const returnRequest = z.object({
  id: z.string(),
  /** The fingerprint of the new key, which is the only one that an approval admits. */
  key: z.string(),
  state: z.enum(['pending', 'approved', 'denied']),
  address: z.string(),
  requestedAtMs: z.int(),
  expiresAtMs: z.int(),
  /** Describes the presented certificate if a newer one exists. See `SupersededKey.unverified`. */
  superseded: z.object({ issuedAtMs: z.int(), isVerified: z.boolean() }).optional(),
});

const returnRecord = z.object({
  identity: z.string(),
  /**
   * The key in the identity's record when the requests were made. See `listValidRequests` for the effect of a change.
   */
  recordedKey: z.string(),
  /** When the machine last renewed its certificate. */
  renewedAtMs: z.int(),
  /** More than one request means that the old key was copied. */
  requests: z.array(returnRequest),
});

export type ReturnRequest = Readonly<z.output<typeof returnRequest>>;
export type ReturnRecord = Readonly<z.output<typeof returnRecord>>;

export const decodeReturn = jsonDecoder<ReturnRecord>(returnRecord);

export function returnKey(identity: string): string {
  return `${RETURNS_PREFIX}${identity}`;
}

/**
 * Returns the unexpired requests, or none if the identity has since been revoked or replaced. A renewal invalidates
 * requests too, except those made with a superseded key, so that a clone cannot undo an approval by renewing.
 */
export function listValidRequests(
  record: ReturnRecord | undefined,
  identity: IdentityRecord | undefined,
  nowMs: number,
): readonly ReturnRequest[] {
  if (record === undefined || identity === undefined || identity.revoked !== undefined) return [];
  return record.requests
    .filter(({ expiresAtMs }) => nowMs < expiresAtMs)
    .filter(({ superseded }) =>
      superseded === undefined
        ? identity.key === record.recordedKey
        : superseded.issuedAtMs >= getLineage(identity).sinceMs,
    );
}
