import {
  MAX_CSV_LINES,
  countCsvLines,
  fetchAccessReport,
  formatReportCsv,
  readReportTimes,
} from '@xylem/audit/access-report';
import type { AccessReport } from '@xylem/audit/access-report';
import { AdminService } from '@xylem/wire/admin';
import { fetchUsers } from '../administration/lists.ts';
import { call } from '../calls.ts';
import { assertNoGroup } from '../people/group-names.ts';
import type { ReportLinkFilters } from '../route.ts';
import { saveFile } from '../ui/save-file.ts';

const FILTER_NAMES = ['label', 'target', 'user', 'at', 'since', 'until'] as const;

/** Reads the filters of a query string or a form, leaving out the empty ones. */
export function readFilters(source: URLSearchParams | FormData): ReportLinkFilters {
  const filters: ReportLinkFilters = {};
  for (const name of FILTER_NAMES) {
    const value = source.get(name);
    if (typeof value === 'string' && value.trim() !== '') filters[name] = value.trim();
  }
  return filters;
}

/** @param maxListed The number of users and of nodes to list for each rule, or 0 for all. */
export async function loadReport(filters: ReportLinkFilters, maxListed: number): Promise<AccessReport> {
  const { label, target = '', user = '' } = filters;
  // A report about the past may name a user who has since been removed.
  if (user !== '' && (filters.at ?? filters.since) === undefined) assertNoGroup(user, await fetchUsers());
  const question = { labels: label === undefined ? [] : [label], target, user, maxListed };
  return await fetchAccessReport((request) => call(AdminService.getAccessReport, request), {
    ...question,
    ...readReportTimes(filters, Date.now(), true),
  });
}

export async function downloadCsv(filters: ReportLinkFilters, detail: 'nodes' | 'summary'): Promise<void> {
  const report = await loadReport(filters, 0);
  const lines = countCsvLines(report, detail);
  if (lines > MAX_CSV_LINES) {
    const remedy = detail === 'nodes' ? 'Download the summary, or narrow the report.' : 'Narrow the report.';
    throw new Error(`The CSV would have ${lines.toLocaleString('en')} lines, more than a spreadsheet holds. ${remedy}`);
  }
  const time = report.summary.since.replaceAll(/[-:]|\.\d+/g, '');
  saveFile(`xylem-access-${detail}-${time}`, 'csv', formatReportCsv(report, detail));
}
