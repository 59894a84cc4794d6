/**
 * The audit log: event types, a hash-chained append-only file with rotation, upload to a bucket, search across files
 * and services, and verification of the chain.
 */

export { searchAuditBucket } from './audit/bucket-search.ts';
export { openAudit } from './audit/log.ts';
export type { AuditSettings } from './audit/log.ts';
export { findAuditLogs, readAuditLog } from './audit/read-logs.ts';
export type { AuditLogFiles, AuditLogSummary, LocatedAuditLine } from './audit/read-logs.ts';
export { mergeAuditResults, searchAudit } from './audit/search.ts';
export { AuditError } from './audit/types.ts';
export type { AuditEntry, AuditKind, AuditLog } from './audit/types.ts';
export { AuditUploader } from './audit/uploader.ts';
export { verifyAuditSegments } from './audit/verify-segments.ts';
export { verifyAudit } from './audit/verify.ts';
export type { AuditReport } from './audit/verify.ts';
export { describeGrant } from './audit/grant.ts';
