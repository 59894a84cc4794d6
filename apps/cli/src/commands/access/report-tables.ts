import {
  REPORT_SECTIONS,
  describeAccounts,
  describeConditions,
  describeCoverage,
  describeHistory,
  describeLimits,
  describeReportPorts,
  formatReportTarget,
} from '@xylem/audit/access-report';
import type { AccessReport } from '@xylem/audit/access-report';
import { escapeUnprintable, truncateToSeconds } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import type { admin } from '@xylem/wire/admin';

type Row = admin.AccessReportRow;
type Filter = Pick<admin.GetAccessReportRequest, 'labels' | 'target' | 'user'>;

/**
 * Maps each heading to a function that returns the lines of a cell. Columns that are empty in every row are omitted.
 */
const COLUMNS: Readonly<Record<string, (row: Row) => readonly string[]>> = {
  RULE: ({ rule }) => [rule],
  USERS: ({ users, userCount }) => withRest(users.map(describeUser), userCount),
  NODES: ({ targets, targetCount }) =>
    withRest(
      targets.map((target) => withLimits(formatReportTarget(target), target)),
      targetCount,
    ),
  PORTS: (row) => [describeReportPorts(row)],
  ACCOUNTS: (row) => describeAccounts(row),
  'KUBERNETES GROUPS': ({ kubernetesGroups }) => kubernetesGroups,
  'DATABASE ROLES': ({ databaseRoles }) => databaseRoles,
  DATABASES: ({ databaseRoles, databases }) =>
    databaseRoles.length > 0 && databases.length === 0 ? ['all'] : databases,
  CONDITIONS: describeConditions,
  'IN EFFECT': ({ since, until }) => [describeLimits({ since, until: '' }), describeLimits({ since: '', until })],
  EXPIRES: ({ expiresAt }) => [truncateToSeconds(expiresAt)],
  REQUEST: ({ request }) => [request],
  'APPROVED BY': ({ approvedBy }) => [approvedBy],
  REASON: ({ reason }) => [reason],
  APPROVERS: ({ approvers }) => approvers,
  'FOR UP TO': ({ maxDuration }) => [maxDuration],
  'PUBLISHED AT': ({ publishedAt }) => [publishedAt],
};

/** Formats a report with one table for each kind of access. */
export function formatReportTables({ summary, rows }: AccessReport, { labels, target, user }: Filter): string {
  const nodes = [target, labels.join(',')].filter((part) => part !== '').join(' with ') || 'all nodes';
  const sections = REPORT_SECTIONS.flatMap(({ kind, title, note, isOptional }) => {
    const own = rows.filter((row) => row.kind === kind);
    if (own.length === 0) return isOptional ? [] : ['', `${title}: none`];
    return ['', `${title} (${note})`, ...formatTable(own)];
  });
  const administrators = summary.administrators.map(describeUser).join(', ');
  const isShortened = rows.some((row) => row.users.length < row.userCount || row.targets.length < row.targetCount);
  const lines = [
    `Access${user && ` of ${user}`} to ${nodes} ${describeCoverage(summary)}`,
    ...summary.notices.map(({ message }) => `warning: ${message}`),
    ...sections,
    '',
    ...(administrators === '' ? [] : [`Administrators, who can change the policy: ${administrators}`]),
    describeHistory(summary),
    ...(isShortened ? ['Add --all to list every user and node.'] : []),
  ];
  return `${lines.map(escapeUnprintable).join('\n')}\n`;
}

function formatTable(rows: readonly Row[]): readonly string[] {
  const columns = Object.entries(COLUMNS)
    .map(([heading, read]) => ({ heading, cells: rows.map((row) => read(row).filter((line) => line !== '')) }))
    .filter(({ cells }) => cells.some((cell) => cell.length > 0));
  const lines = rows.flatMap((_, index) => {
    const cells = columns.map((column) => column.cells[index] ?? []);
    return Array.from({ length: Math.max(...cells.map(({ length }) => length)) }, (_unused, line) =>
      cells.map((cell) => escapeUnprintable(cell[line] ?? (line === 0 ? '-' : ''))),
    );
  });
  return formatColumns([columns.map(({ heading }) => heading), ...lines]);
}

function describeUser(user: admin.AccessReportUser): string {
  const groups = user.via.filter((subject) => !subject.startsWith('user:'));
  const notes = [...(user.kind === 'service-account' ? ['service account'] : []), ...groups];
  return withLimits(notes.length === 0 ? user.name : `${user.name} (${notes.join(', ')})`, user);
}

function withLimits(text: string, limits: Pick<Row, 'since' | 'until'>): string {
  return `${text} ${describeLimits(limits)}`.trimEnd();
}

function withRest(listed: readonly string[], count: number): readonly string[] {
  return count > listed.length ? [...listed, `and ${count - listed.length} more`] : listed;
}
