/** The messages of the access request API, and its client for the CLI. */
import * as z from 'zod';
import { readIdentityDirectory } from '@xylem/pki';
import { sendSignedRequest, tryEachAddress, tryUntilSent } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';

export const ACCESS_REQUESTS_PATH = '/v1/access-requests';

/** Maximum number of nodes that one request names. */
export const MAX_REQUEST_TARGETS = 100;

const id = z.string().max(64);
const text = z.string().max(2_000);

export const accessCommandSchema = z.discriminatedUnion('action', [
  z.strictObject({ action: z.literal('list') }),
  z.strictObject({ action: z.literal('summary') }),
  z.strictObject({ action: z.literal('show'), id }),
  z.strictObject({
    action: z.literal('request'),
    // A request has `target` or `targets`, or `labels`, or `wholeRule`.
    target: z.string().max(200).optional(),
    targets: z.array(z.string().max(200)).optional(),
    labels: z.array(text).optional(),
    wholeRule: z.boolean().optional(),
    duration: z.string().max(64),
    reason: text,
    rule: id.optional(),
  }),
  z.strictObject({ action: z.literal('extend'), id, duration: z.string().max(64).optional(), reason: text.optional() }),
  z.strictObject({ action: z.enum(['approve', 'deny', 'revoke']), id, comment: text.optional() }),
]);
export type AccessCommand = z.output<typeof accessCommandSchema>;

const coverageSchema = z.object({
  nodeCount: z.int(),
  siteCount: z.int(),
  /** The names of the first few nodes that the request covers. */
  examples: z.array(z.string()),
  /** The SSH accounts that the rules grant. */
  accounts: z.array(z.string()),
  kubernetesGroups: z.array(z.string()),
  /** Such as `reader` or `writer in orders`. */
  databaseRoles: z.array(z.string()),
  /** How recent a second factor must be, or an empty string if some of the access needs none. */
  mfa: z.string(),
});
/** What an approval covers at the moment. Nodes that a deny rule covers are not counted. */
export type RequestCoverage = z.output<typeof coverageSchema>;

const viewSchema = z.object({
  id: z.string(),
  /**
   * One of `pending`, `approved`, `suspended` (approved, but the policy no longer permits it), `denied`, `revoked` or
   * `expired`.
   */
  status: z.string(),
  user: z.string(),
  /** For a single node, `<node>.<site>` with an optional port. For any other request, a human-readable summary. */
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
  /** The nodes that the request names. Empty if it asks for labels or a whole rule. */
  targets: z.array(z.string()).default([]),
  /** The requested labels, such as `env=prod,role=db`, or an empty string. */
  labels: z.string().default(''),
  rules: z.array(z.string()).default([]),
  /** For an extension, the ID of the original request. */
  extends: z.string().nullable().default(null),
  /** The SSH accounts, Kubernetes groups and database roles that the rules name. */
  privileges: z.array(z.string()).default([]),
  /** Null for a closed request. In a list response, it is set only for pending requests. */
  coverage: coverageSchema.nullable().default(null),
  /** Set if nobody can approve a pending request. Lists omit it. */
  warning: z.string().optional(),
});
/** An access request as one user sees it. Times are in RFC 3339 format. */
export type AccessRequestView = z.output<typeof viewSchema>;

const responseSchema = z.object({
  requests: z.array(viewSchema),
  /** Number of requests that did not fit in the response. */
  omitted: z.int(),
  /** In the response to `list`, whether the caller is an approver of any rule. */
  mayApprove: z.boolean().optional(),
});
export type AccessRequestList = z.output<typeof responseSchema>;

/** The response to `summary`, which the web UI polls. */
export interface AccessSummary {
  /** Number of pending requests that the caller may approve. */
  readonly pending: number;
  /** Nodes with ports that the caller can reach only on request. */
  readonly requestable: readonly RequestableNode[];
  readonly rules: readonly RequestableRuleView[];
  /** The caller's approved requests. An approved extension replaces the request that it extends. */
  readonly approved: readonly Pick<AccessRequestView, 'id' | 'target' | 'expiresAt'>[];
}

export interface RequestableRuleView {
  readonly name: string;
  /** The rule's labels, such as `env=prod`, or an empty string. */
  readonly labels: string;
  readonly approvers: readonly string[];
  readonly maxDuration: string;
}

export interface RequestableNode {
  /** Full node name in the form `<node>.<site>`. */
  readonly name: string;
  readonly ports: string[];
  readonly maxDuration: string;
  /** The rules under which the node can be requested. */
  readonly rules: string[];
  /** The node's trusted labels, as `key=value`. */
  readonly labels: string[];
  /** The SSH accounts, database roles or Kubernetes groups that an approval adds. */
  readonly privileges: string[];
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
