import { listFirst } from '@xylem/base';
import type { Severity } from '../ui/state.tsx';
import { formatDateTime } from '../ui/time.ts';

export type Action = 'approve' | 'deny' | 'revoke';

/** The nodes and privileges that an access request currently covers. */
export interface Coverage {
  readonly nodeCount: number;
  readonly siteCount: number;
  readonly examples: readonly string[];
  readonly accounts: readonly string[];
  readonly kubernetesGroups: readonly string[];
  readonly databaseRoles: readonly string[];
  readonly mfa: string;
}

/** An access request, as the registry describes it to the signed-in user. */
export interface Request {
  readonly id: string;
  readonly status: string;
  readonly user: string;
  readonly target: string;
  readonly grants: readonly string[];
  readonly rule: string;
  readonly approvers: readonly string[];
  readonly duration: string;
  readonly reason: string;
  readonly requestedAt: string;
  readonly expiresAt: string;
  readonly decidedBy: string | null;
  readonly revokedBy: string | null;
  readonly comment: string;
  readonly actions: readonly Action[];
  readonly targets: readonly string[];
  /** The accounts, roles or groups that an approval grants. */
  readonly privileges: readonly string[];
  readonly warning?: string;
  readonly extends: string | null;
  readonly coverage: Coverage | null;
}

export interface RequestList {
  readonly requests: readonly Request[];
  readonly omitted: number;
}

export const MOODS: Readonly<Partial<Record<string, Severity>>> = {
  pending: 'partly',
  approved: 'good',
  denied: 'bad',
};

export function describeDuration(request: Request): string {
  return request.extends ? `another ${request.duration}` : request.duration;
}

export function describeStatus({ status, approvers, requestedAt, expiresAt, decidedBy, revokedBy }: Request): string {
  switch (status) {
    case 'pending':
      return `Requested ${formatDateTime(requestedAt)}; approvers: ${approvers.join(', ') || 'none'}`;
    case 'approved':
      return `Approved by ${decidedBy} until ${formatDateTime(expiresAt)}`;
    case 'suspended':
      return `Approved by ${decidedBy}, but the policy no longer permits it`;
    case 'denied':
      return `Denied by ${decidedBy}`;
    case 'revoked':
      return `Revoked by ${revokedBy}`;
    default:
      return `${decidedBy === null ? 'Expired without a decision' : `Approved by ${decidedBy}; ended`} ${formatDateTime(expiresAt)}`;
  }
}

/** Lists the nodes named in a request. For a request by labels or by rule, lists the nodes that currently match. */
export function describeNodes({ targets, coverage, target }: Request): string {
  if (targets.length > 0) return targets.join(', ');
  if (!coverage) return target;
  const { nodeCount, examples } = coverage;
  return `${target} (now ${nodeCount === 0 ? 'none' : `${nodeCount}: ${listFirst(examples, examples.length, nodeCount)}`})`;
}
