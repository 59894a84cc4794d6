import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../store/collection.ts';

export const ACCESS_REQUESTS_PREFIX = `${AUTHORITY_PREFIX}access-requests/`;

/** Unknown fields make a record invalid, because a later release may add one that restricts the access. */
const schema = z.strictObject({
  id: z.string(),
  status: z.enum(['pending', 'approved', 'denied', 'revoked', 'expired']),
  user: z.string(),
  leaf: z.string(),
  node: z.string(),
  /** The requested port, or 0 for every port of the node that the rule lists. */
  port: z.int(),
  rule: z.string(),
  durationMs: z.int(),
  reason: z.string(),
  requestedAtMs: z.int(),
  /** Expiry time of a pending request. Once the request is approved, this is the expiry time of the access. */
  untilMs: z.int(),
  decidedBy: z.string().optional(),
  revokedBy: z.string().optional(),
  comment: z.string().optional(),
});
export type AccessRequestRecord = z.output<typeof schema>;

export const decodeAccessRequest = jsonDecoder(schema);

/** Returns the status at a given time. A request expires on time even if its record has not been updated yet. */
export function getRequestStatus(record: AccessRequestRecord, nowMs: number): AccessRequestRecord['status'] {
  return isStoredAsOpen(record) && record.untilMs <= nowMs ? 'expired' : record.status;
}

export function isStoredAsOpen({ status }: AccessRequestRecord): boolean {
  return status === 'pending' || status === 'approved';
}

export function isRequestOpen(record: AccessRequestRecord, nowMs: number): boolean {
  return isStoredAsOpen(record) && nowMs < record.untilMs;
}
