/** Lists who can reach what, grouped by rule. Nothing here performs I/O. */

export { listAccess } from './report/list-access.ts';
export { describePorts, describeScope } from './report/describe.ts';
export { listUserAccounts } from './report/members.ts';
export { intersectPeriods, joinPeriods, overlaps, splitPeriod } from './report/periods.ts';
export { countRowEntries, mergeReportRows } from './report/rows.ts';
export { closesOtherName, listSelectedHosts, selectsHost } from './report/targets.ts';
export { listUncertainRules } from './report/uncertain-rules.ts';
export type {
  ApprovedRule,
  Period,
  ReportFilter,
  ReportRow,
  ReportSite,
  ReportState,
  ReportUser,
} from './report/types.ts';
