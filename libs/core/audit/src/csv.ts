import { escapeUnprintable } from '@xylem/base';
import { describeSessionEnd } from './session.ts';
import type { AuditSession } from './session.ts';
import { describeAuditEvent, formatAuditSentence } from './wording.ts';
import type { AuditLine } from './wording.ts';

export const AUDIT_CSV_HEADER = 'time,service,instance,kind,actor,subject,outcome,description,details,summary\r\n';

/**
 * Matches the positions at which a spreadsheet could start a formula: the start of a cell, and after a semicolon, which
 * is the separator in many locales. Some spreadsheets also accept the full-width signs.
 */
const FORMULA_START = /(?<=^|;)(?=[\s"]*[=+\-@＝＋－＠])/g;

/** Formats a line as an RFC 4180 record in which no cell is a formula or contains control characters. */
export function formatAuditCsvRow(line: AuditLine): string {
  const { time, service, instance, kind, actor, subject, outcome, details } = line;
  // Scripts read this column, so every change of a user keeps one wording. The last column has what a list shows.
  const description = describeAuditEvent(line, { namesEffect: false }).join(' ').trim();
  const cells = [time, service, instance, kind, actor, subject, outcome, description, JSON.stringify(details)];
  return `${formatCsvCells([...cells, formatAuditSentence(line)])}\r\n`;
}

const SESSION_COLUMNS: Readonly<Record<string, (session: AuditSession) => string | number | null | readonly string[]>> =
  {
    started: ({ startedAt }) => startedAt,
    ended: ({ endedAt }) => endedAt,
    duration_seconds: ({ durationMs }) => (durationMs === null ? null : durationMs / 1_000),
    user: ({ user }) => user,
    node: ({ node }) => node,
    labels: ({ labels }) => labels,
    account: ({ account }) => account,
    account_named_by: ({ account, isAccountAnnounced }) => account && (isAccountAnnounced ? 'client' : 'login'),
    rules: ({ rules }) => rules,
    requests: ({ requests }) => requests,
    request_reason: ({ requestReason }) => requestReason,
    approved_by: ({ approvedBy }) => approvedBy,
    bytes_sent: ({ upBytes }) => upBytes,
    bytes_received: ({ downBytes }) => downBytes,
    end: describeSessionEnd,
    end_detail: ({ endDetail }) => endDetail,
    recordings: ({ recordings }) => recordings,
    path: ({ path }) => path,
    source: ({ source }) => source,
    root_proxies: ({ rootProxies }) => rootProxies,
    session: ({ id }) => id,
    delegate: ({ delegate }) => delegate,
    published_key: ({ publishedKey }) => publishedKey,
  };

export const SESSION_CSV_HEADER = `${Object.keys(SESSION_COLUMNS).join(',')}\r\n`;

/**
 * Formats a session as a CSV record, with the same protection as `formatAuditCsvRow`. List entries are separated by
 * spaces.
 */
export function formatSessionCsvRow(session: AuditSession): string {
  const cells = Object.values(SESSION_COLUMNS).map((read) => [read(session) ?? []].flat().join(' '));
  return `${formatCsvCells(cells)}\r\n`;
}

function formatCell(text: string): string {
  return `"${escapeUnprintable(text).replace(FORMULA_START, "'").replaceAll('"', '""')}"`;
}

/** Formats a part of a record, with the same protection as `formatAuditCsvRow`. */
export function formatCsvCells(cells: readonly string[]): string {
  return cells.map(formatCell).join(',');
}
