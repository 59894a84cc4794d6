/** Prints one row per session. */
import { describeActor, describeSessionEnd } from '@xylem/audit/view';
import type { AuditSession } from '@xylem/audit/view';
import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration, formatColumns, formatSize } from '@xylem/status';

/** A column is left out if no session has a value for it. */
const COLUMNS: Readonly<Record<string, (session: AuditSession) => string>> = {
  'STARTED (UTC)': ({ startedAt }) => startedAt?.slice(0, 19).replace('T', ' ') ?? 'unknown',
  DURATION: ({ durationMs }) => (durationMs === null ? '' : formatApproximateDuration(durationMs)),
  USER: describeActor,
  NODE: ({ node }) => node,
  ACCOUNT: ({ account, isAccountAnnounced, databaseRoles }) =>
    databaseRoles.length > 0 ? `role:${databaseRoles.join(',')}` : `${account}${isAccountAnnounced ? '?' : ''}`,
  VIA: ({ path }) => path,
  RULE: ({ rules }) => rules.join(','),
  REQUEST: ({ requests, isRequestUnused }) => `${requests.join(',')}${isRequestUnused ? '(unused)' : ''}`,
  SENT: ({ state, upBytes }) => (state === 'unknown' ? '' : formatSize(upBytes)),
  RECEIVED: ({ state, downBytes }) => (state === 'unknown' ? '' : formatSize(downBytes)),
  RECORDING: ({ recordings }) => recordings.join(','),
  SESSION: ({ id }) => id,
  END: (session) => [describeSessionEnd(session), session.endDetail].filter((part) => part !== '').join(': '),
};

/** The order in which columns are hidden until the table fits a terminal. */
const OPTIONAL_COLUMNS = ['SENT', 'RECEIVED', 'VIA', 'RULE', 'SESSION', 'DURATION'];
/**
 * Width reserved for the END column. Longer text wraps, so that one long value does not force a column to be hidden.
 */
const END_WIDTH = 12;

/** Matches IDs that are safe to include in a suggested shell command. */
const PLAIN_ID = /^\w[\w-]*$/;

/** Formats the table, followed by the reason given for each access request that appears in the table. */
export function formatSessionTable(sessions: readonly AuditSession[], width = Infinity): string {
  const columns = new Map(
    Object.entries(COLUMNS).filter(([, read]) => sessions.some((session) => read(session) !== '')),
  );
  const formatRow = (session: AuditSession): string[] =>
    [...columns.values()].map((read) => escapeUnprintable(read(session)) || '-');
  const format = (): string[] => formatColumns([[...columns.keys()], ...sessions.map(formatRow)]);
  const hidden: string[] = [];
  let table = format();
  for (const heading of OPTIONAL_COLUMNS) {
    if ((table[0] ?? '').lastIndexOf('END') + END_WIDTH <= width) break;
    if (columns.delete(heading)) hidden.push(heading);
    table = format();
  }
  if (hidden.length > 0) table.push('', `to also see ${hidden.join(', ')}, pipe this into less -S`);
  const requests = sessions
    .filter(({ requestReason }) => requestReason !== '')
    .map(({ requests: ids, approvedBy, requestReason }) =>
      escapeUnprintable(`request ${ids.join(',')}, approved by ${approvedBy}: ${requestReason}`),
    );
  return `${[...table, ...(requests.length > 0 ? ['', ...new Set(requests)] : [])].join('\n')}\n`;
}

/** Returns the table's legend, and suggests follow-up commands with IDs from the first rows. */
export function formatSessionHints(sessions: readonly AuditSession[]): string {
  const suggest = (purpose: string, command: string, ids: readonly string[]): string[][] => {
    const id = ids.find((each) => PLAIN_ID.test(each));
    return id === undefined ? [] : [[purpose, `xylem ${command} ${id}`]];
  };
  const list = (read: (session: AuditSession) => string | readonly string[]): string[] => sessions.flatMap(read);
  const commands = formatColumns([
    ...suggest(
      'play a recording:',
      'recordings play',
      list(({ recordings }) => recordings),
    ),
    ...suggest(
      "a session's events:",
      'audit --session',
      list(({ id }) => id),
    ),
    ...suggest(
      "a request's events:",
      'audit --events --request',
      list(({ requests }) => requests),
    ),
  ]);
  const marks = sessions.some(({ isAccountAnnounced }) => isAccountAnnounced)
    ? [
        "? marks an account that was reported only by the user's SSH client; check the node's own log for the actual login",
      ]
    : [];
  return `${['', ...marks, ...commands].join('\n')}\n`;
}

/**
 * Explains an empty result and suggests what to check. A mistyped label or ID would otherwise suggest that nobody had
 * connected.
 */
export function explainNoSessions(request: string | undefined, labels: readonly string[] | undefined): string {
  const checks = [
    ...(labels === undefined ? [] : [['check the spelling of the label:', 'xylem machines ls --all-labels']]),
    ...(request === undefined
      ? []
      : [
          ['check that the ID is complete:', 'xylem access ls --all'],
          ["the request's own events:", `xylem audit --events --request ${request}`],
        ]),
  ];
  return `${['no matching sessions', ...formatColumns(checks)].join('\n')}\n`;
}
