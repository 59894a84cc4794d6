/** Describes, filters and exports audit lines. It has no I/O, so that services, the CLI and the web UI share it. */

export { AUDIT_CSV_HEADER, formatAuditCsvRow, formatCsvCells, formatSessionCsvRow, SESSION_CSV_HEADER } from './csv.ts';
export { describeSearchProgress, searchEvents } from './event-search.ts';
export { AUDIT_TIME_FORMS, parseAuditLine, parseAuditTime, parsePeriodEnd } from './filter.ts';
export type { AuditQuery } from './filter.ts';
export { searchSessions } from './session-search.ts';
export type { SessionSource } from './session-search.ts';
export { describeSessionEnd } from './session.ts';
export type { AuditSession } from './session.ts';
export { ANY_USER } from './types.ts';
export {
  describeActor,
  describeAuditDetail,
  describeAuditEvent,
  formatAuditSentence,
  listAuditSummary,
} from './wording.ts';
export type { AuditLine } from './wording.ts';
