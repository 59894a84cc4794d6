import { escapeUnprintable, normalizeUserName, USER_NAME_RULE } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import {
  AUDIT_CSV_HEADER,
  AUDIT_TIME_FORMS,
  createAuditMatcher,
  formatAuditCsvRow,
  describeAuditDetail,
  parseAuditLine,
  parseAuditTime,
  describeAuditEvent,
} from '@xylem/audit/view';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { Option } from 'commander';
import type { Command } from 'commander';
import { loadClientConfig } from '../../client/config.ts';
import { withRootProxy } from '../../client/root-proxy-client.ts';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import type { Terminal } from '../../terminal/terminal.ts';
import { addClientCommand, connectionFlags } from '../options.ts';

interface SearchOptions {
  readonly since?: string;
  readonly until?: string;
  readonly user?: string;
  readonly search?: string;
  readonly limit?: string;
  readonly json?: boolean;
  readonly csv?: boolean;
}

/** An output format that can be printed as the events arrive. */
interface OutputFormat {
  readonly header: string;
  readonly event: (text: string, index: number) => string;
  readonly footer: string;
}

/** The number of events that is printed if neither --since nor --limit is given. */
const DEFAULT_LIMIT = 100;
const PAGE_EVENTS = 4_000;
/** Time allowed for one page. The root proxy waits up to 10 s for other services and the bucket. */
const PAGE_TIMEOUT_MS = 20_000;

const FORMATS = {
  text: { header: '', event: describeEvent, footer: '' },
  csv: { header: AUDIT_CSV_HEADER, event: (text) => formatAuditCsvRow(parseAuditLine(text)), footer: '' },
  json: {
    header: '[',
    event: (text, index) => `${index === 0 ? '' : ','}\n  ${JSON.stringify(parseAuditLine(text))}`,
    footer: '\n]\n',
  },
} satisfies Record<string, OutputFormat>;

/** Registers `xylem audit`, and returns it so that subcommands can be added. */
export function addAuditSearchCommand(program: Command, terminal: Terminal): Command {
  return addClientCommand(program, 'audit', 'search the audit log, newest event first, or verify audit files')
    .helpCommand(false)
    .option('--since <time>', `show events at or after this time: ${AUDIT_TIME_FORMS}`)
    .option('--until <time>', 'show events before this time')
    .option('--user <name>', 'show events by or about this user')
    .option('--search <words>', 'show events that contain all these words')
    .option(
      '--limit <number>',
      `maximum number of events, or 0 for all (default: ${DEFAULT_LIMIT}, or all with --since)`,
    )
    .option('--json', 'print as JSON')
    .addOption(new Option('--csv', 'print as CSV that is safe to open in a spreadsheet').conflicts('json'))
    .action(async (options: SearchOptions, self: Command) => {
      const request = buildRequest(options);
      const limit = readLimit(options);
      const format = FORMATS[options.json === true ? 'json' : options.csv === true ? 'csv' : 'text'];
      const config = loadClientConfig(connectionFlags(self));
      // Fetch the first page before printing anything, so that standard output stays empty if the request is denied.
      const first = await withRootProxy(config, (root) => fetchPage(root, request));
      const next = (beforeMs: bigint): Promise<access.SearchAuditResponse> =>
        withRootProxy(config, (root) => fetchPage(root, { ...request, beforeMs }));
      await printEvents(matchingEvents(request, first, next, terminal), format, limit, terminal);
    });
}

function fetchPage(root: GrpcChannel, request: access.SearchAuditRequest): Promise<access.SearchAuditResponse> {
  return root.unary(AccessService.searchAudit, request, PAGE_TIMEOUT_MS);
}

async function* matchingEvents(
  request: access.SearchAuditRequest,
  first: access.SearchAuditResponse,
  next: (beforeMs: bigint) => Promise<access.SearchAuditResponse>,
  terminal: Terminal,
): AsyncGenerator<string> {
  // Older root proxies ignore --since and --user, so these filters are applied again here.
  const matches = createAuditMatcher(request);
  const reported = new Set<string>();
  for (let page = first; ; page = await next(page.sinceMs)) {
    for (const problem of page.silent) {
      if (!reported.has(problem)) terminal.note(`xylem: events may be missing: ${escapeUnprintable(problem)}\n`);
      reported.add(problem);
    }
    yield* page.lines.filter(matches);
    if (page.sinceMs <= request.afterMs) return;
  }
}

async function printEvents(
  events: AsyncIterable<string>,
  format: OutputFormat,
  limit: number,
  terminal: Terminal,
): Promise<void> {
  let count = 0;
  let hasMore = false;
  terminal.out(format.header);
  for await (const text of events) {
    hasMore = count === limit;
    if (hasMore) break;
    terminal.out(format.event(text, count));
    count += 1;
  }
  terminal.out(format.footer);
  if (hasMore) terminal.note(`showing the newest ${limit} events; use --limit 0 to show all\n`);
  if (count === 0 && format === FORMATS.text) terminal.note('no matching audit events\n');
}

function describeEvent(text: string): string {
  const line = parseAuditLine(text);
  const hint = describeAuditDetail(line);
  const description = `${describeAuditEvent(line).join(' ').trim()}${hint === '' ? '' : ` (${hint})`}`;
  return `${escapeUnprintable(`${line.time}  ${line.instance}  ${description}`)}\n`;
}

function buildRequest(options: SearchOptions): access.SearchAuditRequest {
  const nowMs = Date.now();
  const afterMs = readTime('--since', options.since, nowMs);
  const beforeMs = readTime('--until', options.until, nowMs);
  if (beforeMs !== 0n && afterMs >= beforeMs) {
    const problem = `--since ${options.since} is not before --until ${options.until}; swap them or widen the period`;
    throw new CommandError(STATUS.usage, problem);
  }
  const user = options.user === undefined ? '' : normalizeUserName(options.user.replace(/^user\//, ''));
  if (user === undefined)
    throw new CommandError(STATUS.usage, `invalid --user ${JSON.stringify(options.user)}; ${USER_NAME_RULE}`);
  const words = (options.search ?? '').split(/\s+/).filter((word) => word !== '');
  return { words, afterMs, beforeMs, user, enough: Math.min(readLimit(options) + 1, PAGE_EVENTS) };
}

function readTime(flag: string, text: string | undefined, nowMs: number): bigint {
  const ms = text === undefined ? 0 : parseAuditTime(text, nowMs);
  if (ms !== undefined) return BigInt(ms);
  throw new CommandError(STATUS.usage, `invalid ${flag} ${JSON.stringify(text)}; write ${AUDIT_TIME_FORMS}`);
}

function readLimit({ limit, since }: SearchOptions): number {
  if (limit === undefined) return since === undefined ? DEFAULT_LIMIT : Infinity;
  if (/^\d+$/.test(limit)) return Number(limit) || Infinity;
  throw new CommandError(STATUS.usage, `invalid --limit ${JSON.stringify(limit)}; write a whole number, or 0 for all`);
}
