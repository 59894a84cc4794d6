/** Converts a report to its API form, one page at a time. */
import { isDeepStrictEqual } from 'node:util';
import { formatPortRange } from '@xylem/base';
import { formatAccessDuration, formatExpiry, formatSubject } from '@xylem/policy';
import { describePorts, describeScope, intersectPeriods } from '@xylem/policy/report';
import type { Period, ReportRow } from '@xylem/policy/report';
import type { admin } from '@xylem/wire/admin';
import type { ComputedReport } from './compute-report.ts';

export interface FinishedReport extends ComputedReport {
  readonly period: Period;
  readonly isMoment: boolean;
  readonly historySinceMs: number | undefined;
  readonly isComplete: boolean;
}

/** The users and targets of a row that are sent together, as index ranges in the row's lists. */
export interface RowPart {
  readonly row: ReportRow;
  readonly users: readonly [start: number, end: number];
  readonly targets: readonly [start: number, end: number];
  /** Whether this is the only part sent for its row. The user and target counts are then those of the whole row. */
  readonly isSample: boolean;
}

/** Maximum numbers of users and of targets in one part of a row. */
const MAX_PART_USERS = 2_000;
const MAX_PART_TARGETS = 10_000;
/** Keeps a page below the 4 MiB that clients accept. A larger part is sent alone. */
const MAX_PAGE_CHARACTERS = 2 * 1_024 * 1_024;

export function splitRows(rows: readonly ReportRow[], maxListed: number): readonly RowPart[] {
  const split = (length: number, size: number): RowPart['users'][] =>
    maxListed > 0
      ? [[0, Math.min(maxListed, size)]]
      : Array.from({ length: Math.ceil(length / size) }, (_, index) => [index * size, (index + 1) * size]);
  return rows.flatMap((row) =>
    split(row.users.length, MAX_PART_USERS).flatMap((users) =>
      split(row.targets.length, MAX_PART_TARGETS).map((targets) => ({ row, users, targets, isSample: maxListed > 0 })),
    ),
  );
}

/** Encodes parts from the start of the list until the page is full. */
export function encodePage(parts: readonly RowPart[], period: Period): admin.AccessReportRow[] {
  const rows: admin.AccessReportRow[] = [];
  let characters = 0;
  for (const part of parts) {
    const row = encodeRow(part, period);
    characters += JSON.stringify(row).length;
    if (characters > MAX_PAGE_CHARACTERS && rows.length > 0) break;
    rows.push(row);
  }
  return rows;
}

export function encodeSummary(report: FinishedReport): admin.AccessReportSummary {
  const { period, isMoment, historySinceMs, isComplete, notices } = report;
  return {
    since: formatExpiry(period.fromMs),
    until: isMoment ? '' : formatExpiry(period.untilMs),
    historySince: historySinceMs === undefined ? '' : formatExpiry(historySinceMs),
    isComplete,
    notices: [...notices],
    administrators: report.administrators.map(({ name, kind, period: own }) => ({
      name,
      kind,
      via: [],
      ownAccounts: [],
      ...encodeLimits(own, period),
    })),
    policyVersions: report.policyVersions.map(BigInt),
  };
}

function encodeRow({ row, isSample, ...part }: RowPart, whole: Period): admin.AccessReportRow {
  const { rule, request } = row;
  const [users, targets] = [row.users.slice(...part.users), row.targets.slice(...part.targets)];
  const period = intersectPeriods(row.period, whole);
  return {
    kind: row.kind,
    rule: request?.rule ?? rule.name,
    scope: request?.scope ?? describeScope(rule),
    users: users.map(({ name, kind, via, ownAccounts, period: own }) => ({
      name,
      kind,
      via: [...via],
      ownAccounts: [...ownAccounts],
      ...encodeLimits(own, period),
    })),
    userCount: (isSample ? row.users : users).length,
    targets: targets.map(({ leaf, host, period: own }) => ({ site: leaf, node: host, ...encodeLimits(own, period) })),
    targetCount: (isSample ? row.targets : targets).length,
    ...describePorts(row.ports),
    deniedTargets: [...row.exceptions],
    accounts: [...row.accounts],
    kubernetesGroups: [...(rule.kubernetesGroups ?? [])],
    databaseRoles: [...(rule.databaseRoles ?? [])],
    databases: [...(rule.databases ?? [])],
    conditions: [
      ...(row.app === undefined ? [] : [{ kind: 'app-only', maxAgeMs: undefined, ports: [], networks: undefined }]),
      ...row.conditions,
    ].map(({ kind, maxAgeMs, ports, networks }) => ({
      kind,
      ...(networks && { networks: networks.join(' ') }),
      maxAge: maxAgeMs === undefined ? '' : formatAccessDuration(maxAgeMs),
      ports: isDeepStrictEqual(ports, row.ports) ? [] : ports.map(formatPortRange),
    })),
    ...encodeLimits(period, whole),
    expiresAt: rule.untilMs === undefined ? '' : formatExpiry(rule.untilMs),
    request: request?.id ?? '',
    approvedBy: request?.approver ?? '',
    reason: request?.reason ?? '',
    approvers: rule.requestable?.approvers.map(formatSubject) ?? [],
    maxDuration: rule.requestable === undefined ? '' : formatAccessDuration(rule.requestable.maxDurationMs),
    publishedAt: row.publishedAt ?? '',
    publishedKey: row.publishedKey ?? '',
    ...(row.app !== undefined && { app: row.app }),
  };
}

/** Formats a period's start and end. Each is empty unless it lies strictly inside the enclosing period. */
function encodeLimits({ fromMs, untilMs }: Period, enclosing: Period): { since: string; until: string } {
  return {
    since: fromMs > enclosing.fromMs ? formatExpiry(fromMs) : '',
    until: untilMs < enclosing.untilMs ? formatExpiry(untilMs) : '',
  };
}
