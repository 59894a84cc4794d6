/**
 * The audit log: event types, a hash-chained append-only file with rotation, search across files and services, and
 * verification of the chain.
 */

export { openAudit } from './audit/log.ts';
export { mergeAuditResults, searchAudit } from './audit/search.ts';
export { AuditError } from './audit/types.ts';
export type { AuditEntry, AuditLog } from './audit/types.ts';
export { verifyAudit } from './audit/verify.ts';
export type { AuditReport } from './audit/verify.ts';
