/** The messages of the access request API, and its client for the CLI. */
import * as z from 'zod';
import { readIdentityDirectory } from '@xylem/pki';
import { sendSignedRequest, tryEachAddress, tryUntilSent } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';

/** HTTP path for requesting temporary access and deciding on requests. */
export const ACCESS_REQUESTS_PATH = '/v1/access-requests';

const id = z.string().max(64);
const text = z.string().max(2_000);

export const accessCommandSchema = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('list') }),
  z.strictObject({ action: z.literal('summary') }),
  z.strictObject({ action: z.literal('show'), id }),
  z.strictObject({
    action: z.literal('request'),
    target: z.string().max(200),
    duration: z.string().max(64),
    reason: text,
    rule: id.optional(),
  }),
  z.strictObject({ action: z.enum(['approve', 'deny', 'revoke']), id, comment: text.optional() }),
]);
export type AccessCommand = z.output<typeof accessCommandSchema>;

const viewSchema = z.object({
  id: z.string(),
  /**
   * One of `pending`, `approved`, `suspended` (approved, but the policy no longer permits it), `denied`, `revoked` or
   * `expired`.
   */
  status: z.string(),
  user: z.string(),
  /** `<node>.<site>`, with a port if the request names one. */
  target: z.string(),
  /** The nodes and ports that an approval grants access to, in policy syntax. */
  grants: z.array(z.string()),
  rule: z.string(),
  approvers: z.array(z.string()),
  duration: z.string(),
  reason: z.string(),
  requestedAt: z.string(),
  /** When the approved access expires. For a request that was never approved, when the request itself expires. */
  expiresAt: z.string(),
  decidedBy: z.string().nullable(),
  revokedBy: z.string().nullable(),
  comment: z.string(),
  /** What the caller may do with the request: `approve`, `deny` or `revoke`. */
  actions: z.array(z.string()),
});
/** An access request as one user sees it. Times are in RFC 3339 format. */
export type AccessRequestView = z.output<typeof viewSchema>;

const responseSchema = z.object({
  requests: z.array(viewSchema),
  /** Number of requests that did not fit in the response. */
  omitted: z.int(),
});
export type AccessRequestList = z.output<typeof responseSchema>;

/** The response to `summary`, which the web UI polls. */
export interface AccessSummary {
  /** Number of pending requests that the caller may approve. */
  readonly pending: number;
  /** Nodes with ports that the caller can reach only on request. */
  readonly requestable: readonly RequestableNode[];
}

export interface RequestableNode {
  /** Full node name in the form `<node>.<site>`. */
  readonly name: string;
  readonly ports: readonly string[];
  readonly maxDuration: string;
}

/**
 * Sends a command, signed with the login in `directory`. Rejects with an EnrolmentError, or with a KeyFileError if the
 * user is not logged in.
 */
export async function sendAccessCommand(
  directory: string,
  command: AccessCommand,
  proxyFor: HttpProxyResolver = () => undefined,
): Promise<AccessRequestList> {
  const identity = readIdentityDirectory(directory);
  const tryAddresses = command.action === 'list' || command.action === 'show' ? tryEachAddress : tryUntilSent;
  return sendSignedRequest(
    identity,
    ACCESS_REQUESTS_PATH,
    JSON.stringify(command),
    responseSchema,
    proxyFor,
    tryAddresses,
  );
}
