import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

export const ACCESS_REQUESTS_PREFIX = `${AUTHORITY_PREFIX}access-requests/`;

const common = {
  id: z.string(),
  status: z.enum(['pending', 'approved', 'denied', 'revoked', 'expired']),
  user: z.string(),
  durationMs: z.int(),
  reason: z.string(),
  requestedAtMs: z.int(),
  /** Expiry time of a pending request. Once the request is approved, this is the expiry time of the access. */
  untilMs: z.int(),
  decidedBy: z.string().optional(),
  revokedBy: z.string().optional(),
  comment: z.string().optional(),
};

/** Port 0 means all ports that the rule lists for the node. */
const target = { leaf: z.string(), node: z.string(), port: z.int() };

const part = z.strictObject({
  rule: z.string(),
  targets: z.array(z.strictObject(target)).optional(),
  labels: z
    .array(z.strictObject({ key: z.string(), values: z.array(z.string()).readonly() }))
    .readonly()
    .optional(),
});

/**
 * Unknown fields make a record invalid, because a later release may add a field that restricts the access. The
 * first form, for a single node, is only read.
 */
const schema = z.union([
  z.strictObject({ ...common, ...target, rule: z.string() }),
  z.strictObject({
    ...common,
    parts: z.array(part).min(1),
    /** For an extension, the ID of the first request, even if the user extended an extension. */
    extends: z.string().optional(),
  }),
]);
export type AccessRequestRecord = z.output<typeof schema>;

export const decodeAccessRequest = jsonDecoder(schema);

export type StoredRequestPart = z.output<typeof part>;

/** Returns the requested targets or labels for each rule, from either form of the stored record. */
export function listRequestParts(record: AccessRequestRecord): readonly StoredRequestPart[] {
  if ('parts' in record) return record.parts;
  const { rule, leaf, node, port } = record;
  return [{ rule, targets: [{ leaf, node, port }] }];
}

/** Returns the ID that a request shares with its extensions. */
export function getOriginalId(record: AccessRequestRecord): string {
  return ('parts' in record ? record.extends : undefined) ?? record.id;
}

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
