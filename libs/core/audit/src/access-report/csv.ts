import type { admin } from '@xylem/wire/admin';
import { formatCsvCells } from '../csv.ts';
import { fetchAccessReport, streamAccessReport } from './fetch-report.ts';
import type { AccessReport, ReportQuestion, SendReportRequest } from './fetch-report.ts';
import { describeAccounts, describeConditions, describeReportPorts } from './wording.ts';

/** Excel and LibreOffice load at most 1,048,576 rows and drop the rest. */
const MAX_CSV_LINES = 1_000_000;

/**
 * `nodes` has a line for each combination of rule, user and node. `summary` has a line for each combination of rule and
 * user, with a node count.
 */
type CsvDetail = 'nodes' | 'summary';
type Limits = Pick<admin.AccessReportRow, 'since' | 'until'>;

const USER_COLUMNS = 'access,rule,user,user_kind,via,accounts';
const TARGET_COLUMNS = { nodes: 'site,node', summary: 'node_count' } as const;
const RULE_COLUMNS =
  'scope,ports,kubernetes_groups,conditions,expires,request,approved_by,reason,approvers,max_duration,published_at,notices,database_roles,databases';

/** The last line of a CSV that an error has cut short. Its quote stays open, so that parsers reject the file. */
const CUT_SHORT = '"error: this report is incomplete\r\n';

export class CsvTooLongError extends Error {}

/**
 * Fetches a report, and passes it to `write` as CSV while its pages arrive. Rejects with a CsvTooLongError before it
 * writes anything.
 */
export async function exportReportCsv(
  send: SendReportRequest,
  question: Omit<ReportQuestion, 'maxListed'>,
  detail: CsvDetail,
  write: (text: string) => void,
): Promise<admin.AccessReportSummary> {
  let isFirst = true;
  return streamAccessReport(send, { ...question, maxListed: 0 }, async (part, isLast) => {
    if (isFirst) {
      const counted = isLast ? part : await fetchAccessReport(send, { ...question, maxListed: 1 });
      const lines = countCsvLines(counted, detail);
      if (lines > MAX_CSV_LINES)
        throw new CsvTooLongError(
          `the CSV would have ${lines.toLocaleString('en')} lines, more than a spreadsheet holds`,
        );
    }
    const batches = formatReportCsv(part, detail);
    // The first batch is the header.
    if (!isFirst) batches.next();
    for (const text of batches) write(text);
    isFirst = false;
  }).catch((error: unknown) => {
    if (!isFirst) write(CUT_SHORT);
    throw error;
  });
}

/** Returns the number of lines below the header. */
export function countCsvLines({ rows }: AccessReport, detail: CsvDetail): number {
  return rows.reduce((sum, { userCount, targetCount }) => sum + userCount * (detail === 'nodes' ? targetCount : 1), 0);
}

/**
 * Yields a report as batches of RFC 4180 records. The report must list all users and targets. Each record includes its
 * period and the codes of the report's notices, so that the file can be understood on its own.
 */
export function* formatReportCsv({ summary, rows }: AccessReport, detail: CsvDetail): Generator<string> {
  yield `${USER_COLUMNS},${TARGET_COLUMNS[detail]},from,until,${RULE_COLUMNS}\r\n`;
  const whole = { since: summary.since, until: summary.until || summary.since };
  const notices = [...new Set(summary.notices.map(({ code }) => code))].join(' ');
  for (const row of rows) {
    const terms = formatCsvCells([
      ...listRuleCells(row),
      notices,
      row.databaseRoles.join(', '),
      row.databases.join(', '),
    ]);
    const targets =
      detail === 'nodes'
        ? row.targets.map((target) => ({ ...target, cells: formatCsvCells([target.site, target.node]) }))
        : [{ ...enclose(row.targets), cells: formatCsvCells([String(countNodes(row))]) }];
    for (const user of row.users) {
      const accounts = describeAccounts(row, user).join(' ');
      const who = formatCsvCells([row.kind, row.rule, user.name, user.kind, user.via.join(' '), accounts]);
      const own = intersect(intersect(whole, row), user);
      const usual = formatLimits(own);
      yield targets
        .map((target) => {
          const when = target.since === '' && target.until === '' ? usual : formatLimits(intersect(own, target));
          return `${who},${target.cells},${when},${terms}\r\n`;
        })
        .join('');
    }
  }
}

function listRuleCells(row: admin.AccessReportRow): readonly string[] {
  return [
    ...[row.scope, describeReportPorts(row), row.kubernetesGroups.join(' '), describeConditions(row).join(', ')],
    ...[row.expiresAt, row.request, row.approvedBy, row.reason],
    ...[row.approvers.join(' '), row.maxDuration, row.publishedAt],
  ];
}

/** Counts distinct nodes. `targets` lists a node once for each period in which it was selected. */
function countNodes({ targets }: admin.AccessReportRow): number {
  return new Set(targets.map(({ site, node }) => `${node} ${site}`)).size;
}

function formatLimits({ since, until }: Limits): string {
  return formatCsvCells([since, until]);
}

/** An empty time in `inner` sets no limit. */
function intersect(outer: Limits, inner: Limits): Limits {
  return {
    since: Date.parse(inner.since) > Date.parse(outer.since) ? inner.since : outer.since,
    until: Date.parse(inner.until) < Date.parse(outer.until) ? inner.until : outer.until,
  };
}

/** Returns the earliest start and the latest end. */
function enclose(all: readonly Limits[]): Limits {
  const pick = (key: keyof Limits, index: number): string =>
    all.some((each) => each[key] === '')
      ? ''
      : (all
          .map((each) => each[key])
          .sort((a, b) => Date.parse(a) - Date.parse(b))
          .at(index) ?? '');
  return { since: pick('since', 0), until: pick('until', -1) };
}
