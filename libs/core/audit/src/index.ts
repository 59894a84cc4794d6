/**
 * The audit log: event types, a hash-chained append-only file with rotation, upload to a bucket, search across files
 * and services, and verification of the chain.
 */

export { acceptAgentEvent, AGENT_EVENT_KINDS, encodeAgentEvent, MAX_AGENT_EVENTS_PER_CALL } from './agent-events.ts';
export { searchAuditBucket } from './bucket-search.ts';
export { deriveSessionId, describeGrant } from './grant.ts';
export { withDetails } from './with-details.ts';
export type { AuditDirectoryOwner } from './file.ts';
export { openAudit } from './log.ts';
export type { AuditSettings } from './log.ts';
export { findAuditLogs, readAuditLog } from './read-logs.ts';
export type { AuditLogFiles, AuditLogSummary, LocatedAuditLine } from './read-logs.ts';
export {
  describeLowDisk,
  findDeletionLevel,
  findLastDeletionLevel,
  formatMebibytes,
  isDiskFault,
  isDiskLow,
  measureDisk,
} from './disk.ts';
export type { DiskSpace } from './disk.ts';
export { listRotatedFiles } from './file.ts';
export { parseRotationTime } from './retention.ts';
export { findAuditIndex } from './file-index.ts';
export { hasGapMark, putGapMark, removeGapMark } from './gap-mark.ts';
export { mergeAuditResults, MergedSearch } from './merge.ts';
export { searchAudit } from './search.ts';
export { ANY_USER, AuditError } from './types.ts';
export type { AuditEntry, AuditKind, AuditLog, ChangeSummary } from './types.ts';
export { AuditUploader, findUploadCursor } from './uploader.ts';
export { verifyAuditSegments } from './verify-segments.ts';
export { verifyAudit } from './verify.ts';
export type { AuditReport } from './verify.ts';
export { chainLine } from './chain.ts';
export { MAX_LABELS_CHARACTERS } from './line.ts';
export { isTruncatedText } from './line.ts';
