/** Describes, filters and exports audit lines. It has no I/O, so that services, the CLI and the web UI share it. */

export { AUDIT_CSV_HEADER, formatAuditCsvRow } from './csv.ts';
export { AUDIT_TIME_FORMS, createAuditMatcher, parseAuditLine, parseAuditTime } from './filter.ts';
export { describeAuditDetail, describeAuditEvent } from './wording.ts';
export type { AuditLine } from './wording.ts';
