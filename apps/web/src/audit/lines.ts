import { AUDIT_CSV_HEADER, createAuditMatcher, formatAuditCsvRow, parseAuditLine } from '@xylem/audit/view';
import type { access } from '@xylem/wire/access';
import { AccessService } from '@xylem/wire/access';
import { call } from '../calls.ts';

export type AuditQuery = Omit<access.SearchAuditRequest, 'enough'>;
export type ExportFormat = 'csv' | 'jsonl';

/** Maximum number of events in a download, which the browser holds in memory. */
const MAX_EXPORTED = 100_000;
const EXPORT_PAGE = 4_000;
/** Excel reads a CSV file as UTF-8 only if it starts with a byte order mark. */
const BYTE_ORDER_MARK = '\uFEFF';

/** Returns the newest matching lines. The returned `sinceMs` is 0 if there are no older lines. */
export async function fetchAuditLines(query: AuditQuery, enough: number): Promise<access.SearchAuditResponse> {
  const { lines, sinceMs, silent } = await call(AccessService.searchAudit, { ...query, enough });
  // Older root proxies ignore the user and start-time filters, so they are applied again here.
  return { lines: lines.filter(createAuditMatcher(query)), sinceMs: sinceMs > query.afterMs ? sinceMs : 0n, silent };
}

/** Downloads the matching events. Resolves with the reasons why the file is incomplete, if there are any. */
export async function downloadAudit(
  query: AuditQuery,
  format: ExportFormat,
  onProgress: (events: number) => void,
): Promise<readonly string[]> {
  const lines: string[] = [];
  const gaps = new Set<string>();
  let { beforeMs } = query;
  do {
    const page = await fetchAuditLines({ ...query, beforeMs }, EXPORT_PAGE);
    lines.push(...page.lines);
    for (const gap of page.silent) gaps.add(gap);
    onProgress(lines.length);
    beforeMs = page.sinceMs;
  } while (beforeMs > 0n && lines.length < MAX_EXPORTED);
  if (beforeMs > 0n) gaps.add(`it contains only the newest ${lines.length} events; use “xylem audit” to export more`);
  const file =
    format === 'csv'
      ? [BYTE_ORDER_MARK, AUDIT_CSV_HEADER, ...lines.map((text) => formatAuditCsvRow(parseAuditLine(text)))]
      : lines.map((text) => `${text}\n`);
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(file, { type: format === 'csv' ? 'text/csv' : 'application/jsonl' }));
  link.download = `xylem-audit-${new Date().toISOString().slice(0, 10)}.${format}`;
  link.click();
  URL.revokeObjectURL(link.href);
  return [...gaps];
}
