/** Requests, describes and exports access reports. It has no I/O, so that the CLI and the web UI share it. */

export { CsvTooLongError, exportReportCsv } from './access-report/csv.ts';
export { fetchAccessReport, streamAccessReport } from './access-report/fetch-report.ts';
export type { AccessReport, ReportQuestion, SendReportRequest } from './access-report/fetch-report.ts';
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
