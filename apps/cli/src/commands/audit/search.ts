import { escapeUnprintable, normalizeUserName, USER_NAME_RULE } from '@xylem/base';
import {
  AUDIT_CSV_HEADER,
  AUDIT_TIME_FORMS,
  formatAuditCsvRow,
  formatSessionCsvRow,
  formatAuditSentence,
  parseAuditLine,
  searchEvents,
  searchSessions,
  SESSION_CSV_HEADER,
} from '@xylem/audit/view';
import type { AuditLine, AuditQuery, AuditSession } from '@xylem/audit/view';
import { formatLabelSelector, parseLabelSelector } from '@xylem/policy/labels';
import { Option } from 'commander';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import { addClientCommand, adminFlags, append, withAdminDirOption } from '@xylem/client/options/common';
import { chooseDefaultLimit, readLimitOption, readPeriodOptions } from '@xylem/client/options/search';
import { explainNoSessions, formatSessionHints, formatSessionTable } from './sessions.ts';
import { concludeSearch, openAuditSource } from './source.ts';
import type { AuditSource } from './source.ts';

interface SearchOptions {
  readonly since?: string;
  readonly until?: string;
  readonly user?: string;
  readonly label?: readonly string[];
  readonly request?: string;
  readonly session?: string;
  readonly search?: string;
  readonly sessions?: boolean;
  readonly changes?: boolean;
  readonly events?: boolean;
  readonly limit?: string;
  readonly json?: boolean;
  readonly csv?: boolean;
}

/** An output format that can be printed as the rows arrive. */
interface OutputFormat<Row> {
  readonly header: string;
  readonly row: (row: Row, index: number) => string;
  readonly footer: string;
  /** The note for a complete search without rows. */
  readonly noMatches?: string;
}

const PAGE_EVENTS = 4_000;
const ID = /^[a-z0-9][a-z0-9-]{0,63}$/;

const JSON_FORMAT: OutputFormat<object> = {
  header: '[',
  row: (row, index) => `${index === 0 ? '' : ','}\n  ${stringify(row)}`,
  footer: '\n]\n',
};

/** Registers `xylem audit`, and returns it so that subcommands can be added. */
export function addAuditSearchCommand(program: Command, terminal: Terminal): Command {
  const audit = addClientCommand(
    program,
    'audit',
    'search the audit log for events or sessions, or verify audit files',
  );
  return withAdminDirOption(audit)
    .helpCommand(false)
    .option('--sessions', 'show one row per session instead of single events')
    .addOption(
      new Option('--changes', 'show only who changed users, machines, credentials or the policy').conflicts([
        'sessions',
        'label',
      ]),
    )
    .option('--label <key=value>', 'show the sessions on nodes that had this label at the time (repeatable)', append)
    .option('--request <id>', 'show the sessions that this access request allowed')
    .addOption(
      new Option(
        '--events',
        'with --label or --request, show individual events instead of one row per session',
      ).conflicts('sessions'),
    )
    .option('--session <id>', 'show the events of this session')
    .option('--since <time>', `show events at or after this time: ${AUDIT_TIME_FORMS}`)
    .option('--until <time>', 'show events before this time')
    .option('--user <name>', 'show events by or about this user, including changes to their access')
    .option('--search <words>', 'show events that contain all these words')
    .option(
      '--limit <number>',
      'maximum number of rows, or 0 for all (default: all; text on a terminal stops at 100 without --since, --request or --session)',
    )
    .option(...PARTIAL_OPTION)
    .addOption(
      new Option(
        '--require-complete',
        'exit with status 69 if events may be missing, even if XYLEM_ALLOW_PARTIAL is set',
      ).conflicts('allowPartial'),
    )
    .option('--json', 'print as JSON')
    .addOption(new Option('--csv', 'print as CSV that is safe to open in a spreadsheet').conflicts('json'))
    .action(async (options: SearchOptions, self: Command) => {
      const query = buildQuery(options);
      const limit = readLimit(options, terminal);
      const source = openAuditSource(adminFlags(self), terminal);
      const impliesSessions = (options.label ?? options.request) !== undefined && options.session === undefined;
      const showsSessions =
        options.sessions === true || (impliesSessions && (options.events ?? options.changes) !== true);
      await (showsSessions ? printSessions : printEvents)({ source, query, limit, options, terminal });
    });
}

interface Search {
  readonly source: AuditSource;
  readonly query: AuditQuery;
  readonly limit: number;
  readonly options: SearchOptions;
  readonly terminal: Terminal;
}

async function printEvents(search: Search): Promise<void> {
  const { options, terminal } = search;
  if (options.json === true) return printRows(findEvents(search), JSON_FORMAT, 'events', search);
  const csv = { header: AUDIT_CSV_HEADER, row: formatAuditCsvRow, footer: '' };
  if (options.csv === true) return printRows(findEvents(search), csv, 'events', search);
  let hasConnections = false;
  const row = (line: AuditLine): string => {
    hasConnections ||= line.kind === 'dial.closed';
    return describeEvent(line);
  };
  const text = { header: '', row, footer: '', noMatches: 'no matching audit events\n' };
  await printRows(findEvents(search), text, 'events', search);
  if (hasConnections && terminal.rows !== undefined && options.session === undefined && options.events !== true)
    terminal.note('add --sessions for one row per session\n');
}

async function printSessions(search: Search): Promise<void> {
  const { options, terminal } = search;
  if (options.json === true) return printRows(findSessions(search), JSON_FORMAT, 'sessions', search);
  const csv = { header: SESSION_CSV_HEADER, row: formatSessionCsvRow, footer: '' };
  if (options.csv === true) return printRows(findSessions(search), csv, 'sessions', search);
  const sessions: AuditSession[] = [];
  for await (const session of findSessions(search)) if (sessions.push(session) > search.limit) break;
  const shown = sessions.slice(0, search.limit);
  if (shown.length > 0) {
    terminal.out(formatSessionTable(shown, terminal.columns));
    terminal.note(formatSessionHints(shown));
  }
  if (sessions.length > shown.length) terminal.note(describeLimit(search.limit, 'sessions'));
  const noMatches = explainNoSessions(search.query.request, options.label);
  terminal.note(concludeSearch(shown.length, search.source.gaps, noMatches));
}

function findSessions({ source, query }: Search): AsyncGenerator<AuditSession> {
  return flattenPages(searchSessions(source, query));
}

async function* findEvents({ source, query, limit }: Search): AsyncGenerator<AuditLine> {
  for await (const text of flattenPages(searchEvents(source, query, Math.min(limit + 1, PAGE_EVENTS))))
    yield parseAuditLine(text);
}

async function* flattenPages<Row>(pages: AsyncGenerator<Row[], Row[]>): AsyncGenerator<Row> {
  for (let isDone = false; !isDone;) {
    const page = await pages.next();
    yield* page.value;
    isDone = page.done === true;
  }
}

/** Nothing is printed before the first response, which may be a denial. */
async function printRows<Row>(
  rows: AsyncIterable<Row>,
  format: OutputFormat<Row>,
  what: string,
  { limit, terminal, source }: Search,
): Promise<void> {
  let count = 0;
  let hasMore = false;
  for await (const row of rows) {
    hasMore = count === limit;
    if (hasMore) break;
    terminal.out(`${count === 0 ? format.header : ''}${format.row(row, count)}`);
    count += 1;
  }
  terminal.out(`${count === 0 ? format.header : ''}${format.footer}`);
  if (hasMore) terminal.note(describeLimit(limit, what));
  terminal.note(concludeSearch(count, source.gaps, format.noMatches ?? ''));
}

function describeLimit(limit: number, what: string): string {
  return `showing the newest ${limit} ${what}; use --limit 0 to show all\n`;
}

/**
 * Serializes as JSON with all control characters escaped. `JSON.stringify` escapes only the first 32, but terminals
 * interpret others too.
 */
function stringify(value: object): string {
  return JSON.stringify(value).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) =>
    character.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
  );
}

function describeEvent(line: AuditLine): string {
  return `${escapeUnprintable(`${line.time}  ${line.instance}  ${formatAuditSentence(line)}`)}\n`;
}

function buildQuery(options: SearchOptions): AuditQuery {
  const { sinceMs, untilMs } = readPeriodOptions(options);
  const [afterMs, beforeMs] = [BigInt(sinceMs), BigInt(untilMs)];
  const user = options.user === undefined ? '' : normalizeUserName(options.user.replace(/^user\//, ''));
  if (user === undefined)
    throw new CommandError(STATUS.usage, `invalid --user ${JSON.stringify(options.user)}; ${USER_NAME_RULE}`);
  const words = (options.search ?? '').split(/\s+/).filter((word) => word !== '');
  const { label } = options;
  const labels = label && formatLabelSelector(readLabelInput(() => parseLabelSelector(label)));
  const request = readId('--request', options.request, 'xylem access ls');
  const ids = readId('--session', options.session, 'xylem audit --sessions');
  return { words, afterMs, beforeMs, user, labels, request, ids, changesOnly: options.changes };
}

function readId(flag: string, text: string | undefined, listing: string): string | undefined {
  const id = text?.trim().toLowerCase();
  if (id === undefined || ID.test(id)) return id;
  const quoted = escapeUnprintable(JSON.stringify(text));
  throw new CommandError(STATUS.usage, `invalid ${flag} ${quoted}; use an ID from: ${listing}`);
}

function readLimit(options: SearchOptions, terminal: Terminal): number {
  const { limit, since, request, session } = options;
  const isBounded = (since ?? request ?? session) !== undefined;
  return readLimitOption(limit, isBounded ? Infinity : chooseDefaultLimit(options, terminal));
}
