/** Requests, describes and exports access reports. It has no I/O, so that the CLI and the web UI share it. */

export { MAX_CSV_LINES, countCsvLines, formatReportCsv } from './access-report/csv.ts';
export { fetchAccessReport } from './access-report/fetch-report.ts';
export type { AccessReport } from './access-report/fetch-report.ts';
export { ReportTimeError, readReportTimes } from './access-report/times.ts';
export {
  REPORT_SECTIONS,
  describeAccounts,
  describeCheckedLogins,
  describeConditions,
  describeCoverage,
  describeHistory,
  describeLimits,
  describeReportPorts,
  formatReportTarget,
} from './access-report/wording.ts';
