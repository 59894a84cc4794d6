import { CsvTooLongError, exportReportCsv, fetchAccessReport, readReportTimes } from '@xylem/audit/access-report';
import type { AccessReport, ReportQuestion, SendReportRequest } from '@xylem/audit/access-report';
import { AdminService } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { fetchUsersToCheck } from '../people/checked-users.ts';
import { assertNoGroup } from '../people/group-names.ts';
import type { ReportLinkFilters } from '../route.ts';
import { saveFile } from '../ui/save-file.ts';

const BLOB_CHARACTERS = 1_048_576;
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

const send: SendReportRequest = (request) => call(AdminService.getAccessReport, request);

async function toQuestion(filters: ReportLinkFilters): Promise<Omit<ReportQuestion, 'maxListed'>> {
  const { label, target = '', user = '' } = filters;
  // A report about the past may name a user who has since been removed.
  if (user !== '' && (filters.at ?? filters.since) === undefined) assertNoGroup(user, await fetchUsersToCheck([user]));
  return { labels: label === undefined ? [] : [label], target, user, ...readReportTimes(filters, Date.now(), true) };
}

/** @param maxListed The number of users and of nodes to list for each rule, or 0 for all. */
export async function loadReport(filters: ReportLinkFilters, maxListed: number): Promise<AccessReport> {
  return fetchAccessReport(send, { ...(await toQuestion(filters)), maxListed });
}

export async function downloadCsv(filters: ReportLinkFilters, detail: 'nodes' | 'summary'): Promise<void> {
  // The browser keeps blobs outside the page's heap, and on disk if they are large.
  const pieces: Blob[] = [];
  let text = '';
  const write = (added: string): void => {
    text += added;
    if (text.length < BLOB_CHARACTERS) return;
    pieces.push(new Blob([text]));
    text = '';
  };
  const { since } = await exportReportCsv(send, await toQuestion(filters), detail, write).catch((error: unknown) => {
    if (!(error instanceof CsvTooLongError)) throw error;
    const remedy = detail === 'nodes' ? 'Download the summary, or narrow the report.' : 'Narrow the report.';
    throw new Error(`${error.message.replace(/^t/, 'T')}. ${remedy}`);
  });
  saveFile(`xylem-access-${detail}-${since.replaceAll(/[-:]|\.\d+/g, '')}`, 'csv', [...pieces, text]);
}
