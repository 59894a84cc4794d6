/** `xylem site sessions` and `xylem site log`. */
import { readSiteLog } from '@xylem/agent/owner/log';
import type { SiteLogEntry } from '@xylem/agent/owner/log';
import { describeActor } from '@xylem/audit/view';
import { escapeUnprintable, truncateToSeconds } from '@xylem/base';
import { chooseDefaultLimit } from '@xylem/client/options/search';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { fetchSiteReport } from '../../shared/host/site-files.ts';
import { findSite, readDuration } from './state.ts';
import type { SiteFlags } from './state.ts';
import { formatTable } from '../../shared/output/table.ts';

export interface LogFlags extends SiteFlags {
  readonly since?: string;
}

export async function printSessions(flags: SiteFlags, terminal: Terminal): Promise<void> {
  const { config } = await findSite(flags);
  const { sessions } = (await fetchSiteReport(config)) ?? {};
  if (sessions === undefined)
    throw new CommandError(STATUS.unavailable, `no agent listens at ${config.ops.listen}; see: xylem status`);
  if (flags.json === true) return terminal.out(formatJsonOutput({ sessions }));
  const rows = sessions.map((each) => [
    truncateToSeconds(each.since),
    describeUser(each),
    describeTarget(each),
    describeBytes(each),
    each.signedBy ?? '',
  ]);
  terminal.out(
    rows.length === 0
      ? 'nobody is connected\n'
      : formatTable([['SINCE', 'USER', 'TARGET', 'BYTES', 'SIGNED BY'], ...rows]),
  );
}

export async function printLog(flags: LogFlags, terminal: Terminal): Promise<void> {
  const { config } = await findSite(flags);
  const sinceMs = flags.since === undefined ? undefined : Date.now() - readDuration('--since', flags.since);
  // Fetching the report makes the agent flush its log. Ignore a failure, because the files are read directly.
  const report = await fetchSiteReport(config).catch(() => undefined);
  const max = sinceMs === undefined ? chooseDefaultLimit(flags, terminal) : Infinity;
  const { entries: all, omitted, damagedLines } = readSiteLog(config.identity.dir, max);
  const entries = sinceMs === undefined ? all : all.filter(({ time }) => Date.parse(time) >= sinceMs);
  const rows = entries.map((each) => [
    truncateToSeconds(each.time),
    each.event,
    describeUser(each),
    describeTarget(each),
    describeEntry(each),
  ]);
  if (flags.json === true) terminal.out(formatJsonOutput({ entries }));
  else
    terminal.out(
      rows.length === 0 ? 'no entries\n' : formatTable([['TIME', 'EVENT', 'USER', 'TARGET', 'DETAIL'], ...rows]),
    );
  if (omitted > 0) terminal.note(`${omitted} earlier entries are not shown; add --since, such as --since 30d\n`);
  if (damagedLines > 0) {
    terminal.note(`xylem: the logs in ${config.identity.dir} have damaged lines: ${damagedLines}\n`);
    markPartial();
  }
  for (const problem of report?.problems ?? []) terminal.note(`xylem: ${escapeUnprintable(problem)}\n`);
}

function describeUser({ user = '', delegate, visitor }: Pick<SiteLogEntry, 'user' | 'delegate' | 'visitor'>): string {
  return visitor === true ? `visitor (published by ${user})` : describeActor({ user, delegate });
}

function describeTarget({ account, target = '' }: Pick<SiteLogEntry, 'account' | 'target'>): string {
  return account === undefined ? target : `${account}@${target}`;
}

function describeBytes({ upBytes, downBytes }: Pick<SiteLogEntry, 'upBytes' | 'downBytes'>): string {
  return `${upBytes} in, ${downBytes} out`;
}

function describeEntry(entry: SiteLogEntry): string {
  const { event, signedBy, source, detail = '' } = entry;
  if (event === 'ended') return `bytes: ${describeBytes(entry)}${detail && `; ${detail}`}`;
  return [detail, source && `from ${source}`, signedBy && `signed by ${signedBy}`].filter(Boolean).join('; ');
}
