import {
  CsvTooLongError,
  ReportTimeError,
  exportReportCsv,
  fetchAccessReport,
  readReportTimes,
  streamAccessReport,
} from '@xylem/audit/access-report';
import type { ReportQuestion, SendReportRequest } from '@xylem/audit/access-report';
import { escapeUnprintable, isName, parseTargetOrApp } from '@xylem/base';
import { parseLabelSelector } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { formatReportTables } from './report-tables.ts';
import { readUserName } from '../../shared/options/user-name.ts';

interface ReportFlags {
  readonly label?: readonly string[];
  readonly site?: string;
  readonly node?: string;
  readonly user?: string;
  readonly at?: string;
  readonly since?: string;
  readonly until?: string;
  readonly all?: boolean;
  readonly json?: boolean;
  readonly csv?: boolean;
  readonly summary?: boolean;
}

/** The number of users, and of nodes, that a table lists for each rule without --all. */
const LISTED = 5;

const EXAMPLES = `
Examples:
  xylem access report --label env=prod
  xylem access report --label env=prod --at 2026-03-01 --csv > prod.csv
  xylem access report --user bob --since 90d`;

export function addAccessReportCommand(group: Command, terminal: Terminal): void {
  withAdminOptions(group.command('report'))
    .description('list who can reach which nodes, now or in the past; for administrators and auditors')
    .option('--label <selector>', 'only nodes with this label, such as env=prod (repeatable)', append)
    .option('--site <name>', 'only the nodes of this site')
    .addOption(new Option('--node <node.site[:port]>', 'only this node').conflicts('site'))
    .option('--user <name>', 'only this user or service account')
    .option('--at <time>', 'a past day, such as 2026-03-01 or yesterday, or a moment, such as "2026-03-01 14:30"')
    .option('--since <time>', 'the start of a past period, such as 90d or 2026-01-01')
    .option('--until <time>', 'the end of the --since period, exclusive (default: now)')
    .option(
      '--all',
      `list every user and node, instead of ${LISTED} for each rule; JSON and CSV output is always complete`,
    )
    .option(...JSON_OPTION)
    .addOption(new Option('--csv', 'print as CSV that is safe to open in a spreadsheet').conflicts('json'))
    .option(
      '--summary',
      'with --csv, print one line for each rule and user, instead of one for each rule, user and node',
    )
    .addHelpText('after', EXAMPLES)
    .action((flags: ReportFlags, self: Command) => printReport(terminal, self, flags));
}

async function printReport(terminal: Terminal, self: Command, flags: ReportFlags): Promise<void> {
  const { label: labels = [], all = false, json = false, csv = false, summary = false } = flags;
  if (summary && !csv) throw new CommandError(STATUS.usage, '--summary applies only to CSV; add --csv');
  readLabelInput(() => parseLabelSelector(labels));
  const filter = { labels: [...labels], target: readTargetFilter(flags), user: readUserFilter(flags) };
  const question = { ...filter, ...readTimes(flags), maxListed: all || json || csv ? 0 : LISTED };
  const { notices, isComplete } = await withRegistry(adminFlags(self), async ({ channel, deadlineMs }) => {
    const send: SendReportRequest = (request) => channel.unary(AdminService.getAccessReport, request, deadlineMs);
    if (json) return printJson(terminal, send, question);
    if (csv) return printCsv(terminal, send, question, summary ? 'summary' : 'nodes');
    const report = await fetchAccessReport(send, question);
    terminal.out(formatReportTables(report, filter));
    return report.summary;
  });
  // The table format already includes the notices, so print them separately only for JSON and CSV.
  for (const { message } of json || csv ? notices : []) terminal.note(`warning: ${escapeUnprintable(message)}\n`);
  if (!isComplete) markPartial('the access history does not cover the whole period');
}

/** Prints the summary and its rows as one JSON object, without holding all rows. */
async function printJson(
  terminal: Terminal,
  send: SendReportRequest,
  question: ReportQuestion,
): Promise<admin.AccessReportSummary> {
  const end = ']\n}\n';
  let [isFirst, hasRows] = [true, false];
  const printed = await streamAccessReport(send, question, ({ summary, rows }) => {
    const policyVersions = summary.policyVersions.map(Number);
    if (isFirst) terminal.out(formatJsonOutput({ ...summary, policyVersions, rows: [] }).slice(0, -end.length));
    isFirst = false;
    for (const row of rows) {
      terminal.out(`${hasRows ? ',' : ''}${`\n${formatJsonOutput(row).trimEnd()}`.replaceAll('\n', '\n    ')}`);
      hasRows = true;
    }
  });
  terminal.out(hasRows ? `\n  ${end}` : end);
  return printed;
}

async function printCsv(
  terminal: Terminal,
  send: SendReportRequest,
  question: ReportQuestion,
  detail: 'nodes' | 'summary',
): Promise<admin.AccessReportSummary> {
  try {
    return await exportReportCsv(send, question, detail, (text) => terminal.out(text));
  } catch (error) {
    if (!(error instanceof CsvTooLongError)) throw error;
    const remedy = `${detail === 'nodes' ? 'add --summary' : 'use --json'}, or select a label, a site or a user`;
    throw new CommandError(STATUS.usage, `${error.message}; ${remedy}`, { cause: error });
  }
}

function readUserFilter({ user }: ReportFlags): string {
  return user === undefined ? '' : readUserName(user);
}

function readTargetFilter({ site, node }: ReportFlags): string {
  if (site !== undefined && !isName(site.toLowerCase()))
    throw new CommandError(STATUS.usage, `invalid --site ${JSON.stringify(site)}; for one node, use --node`);
  const parsed = node === undefined ? undefined : parseTargetOrApp(node);
  if (parsed?.ok === false) throw new CommandError(STATUS.usage, `${parsed.problem}; for a whole site, use --site`);
  return node ?? site ?? '';
}

function readTimes(flags: ReportFlags): ReturnType<typeof readReportTimes> {
  try {
    return readReportTimes(flags, Date.now());
  } catch (error) {
    throw error instanceof ReportTimeError ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
  }
}
