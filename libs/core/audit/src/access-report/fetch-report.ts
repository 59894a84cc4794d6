import { fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';

export interface AccessReport {
  readonly summary: admin.AccessReportSummary;
  readonly rows: readonly admin.AccessReportRow[];
}

export type SendReportRequest = (request: admin.GetAccessReportRequest) => Promise<admin.GetAccessReportResponse>;
export type ReportQuestion = Omit<admin.GetAccessReportRequest, 'pageSize' | 'pageToken'>;

/** Fetches a whole report into memory. */
export async function fetchAccessReport(send: SendReportRequest, question: ReportQuestion): Promise<AccessReport> {
  const rows: admin.AccessReportRow[] = [];
  const summary = await streamAccessReport(send, question, (part) => void rows.push(...part.rows));
  return { summary, rows };
}

/** Passes a report to `receive` in one or more parts, as its pages arrive. No row is divided between two parts. */
export async function streamAccessReport(
  send: SendReportRequest,
  question: ReportQuestion,
  receive: (part: AccessReport, isLast: boolean) => void | Promise<void>,
): Promise<admin.AccessReportSummary> {
  let summary: admin.AccessReportSummary | undefined;
  let unfinished: readonly admin.AccessReportRow[] = [];
  await fetchAllPages(async (request) => {
    const { nextPageToken, ...page } = await send({ ...question, ...request });
    summary ??= page.summary;
    const rows = question.maxListed === 0 ? joinParts([...unfinished, ...page.rows]) : [...page.rows];
    // The next page may continue the last row.
    unfinished = question.maxListed === 0 && nextPageToken !== '' ? rows.splice(-1) : [];
    if (summary !== undefined) await receive({ summary, rows }, nextPageToken === '');
    return { nextPageToken };
  });
  if (summary === undefined) throw new Error('the registry returned an access report without a summary');
  return summary;
}

/** Merges adjacent rows that differ only in their targets, to reassemble a long row that the registry split. */
function joinParts(parts: readonly admin.AccessReportRow[]): admin.AccessReportRow[] {
  const rows: admin.AccessReportRow[] = [];
  let lastKey = '';
  for (const part of parts) {
    const key = JSON.stringify({ ...part, targets: undefined, targetCount: undefined });
    const earlier = key === lastKey ? rows.pop() : undefined;
    const targets = earlier === undefined ? part.targets : [...earlier.targets, ...part.targets];
    rows.push({ ...part, targets, targetCount: targets.length });
    lastKey = key;
  }
  return rows;
}
