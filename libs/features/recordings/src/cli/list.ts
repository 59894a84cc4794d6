/** `xylem recordings ls` and `search`. */
import { AUDIT_TIME_FORMS, formatCsvCells } from '@xylem/audit/view';
import {
  escapeUnprintable,
  foldCase,
  normalizeUserName,
  truncateToSeconds,
  USER_NAME_RULE,
  foldHostName,
} from '@xylem/base';
import { formatColumns, formatSize } from '@xylem/status';
import type { recording as wire } from '@xylem/wire/recording';
import { Option } from 'commander';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput, JSON_OPTION } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { failIfPartial, markPartial, PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { chooseDefaultLimit, readLimitOption, readPeriodOptions } from '@xylem/client/options/search';
import { extractVisibleText, formatEvent, NO_PARTIAL_LINE, TextQuery } from '../index.ts';
import type { OpenedRecording } from '../index.ts';
import { formatPlaybackTime, LOSS_NOTES, mergeMatchingLines } from '../view.ts';
import type { ListedRecording, MatchingLine } from '../view.ts';
import { RecordingsClient } from './recordings-client.ts';
import type { RecordingKeys, RecordingPage } from './recordings-client.ts';
import { readKeys, withKeyOptions } from './keys.ts';
import type { KeyOptions } from './keys.ts';

interface ListOptions extends JsonFlag, KeyOptions {
  readonly user?: string;
  readonly node?: string;
  readonly site?: string;
  readonly since?: string;
  readonly until?: string;
  readonly limit?: string;
  readonly csv?: boolean;
}

interface Found extends ListedRecording {
  readonly lines?: readonly MatchingLine[];
}

interface Results {
  /** The number of recordings that have been found. */
  count: number;
  /** Reasons why the results may be incomplete. */
  readonly gaps: Set<string>;
  /** The number of encrypted recordings that the given keys could not decrypt. */
  locked: number;
}

const CSV_HEADER = 'id,started,user,node,account,seconds,bytes,state,encrypted,matches';
const MAX_TEXT = 200;
const EVENTS_PER_BLOCK = 4_096;

export function addListCommands(recordings: Command, terminal: Terminal): void {
  withFilters(addClientCommand(recordings, 'ls', 'list recordings, newest first')).action(
    (options: ListOptions, self: Command) => list('', options, self, terminal),
  );
  withKeyOptions(
    withFilters(
      addClientCommand(
        recordings,
        'search <text...>',
        'find recordings by their output, commands, paths and statements',
      ),
    ),
  ).action((words: readonly string[], options: ListOptions, self: Command) => {
    const text = words.join(' ').trim();
    if (text === '' || text.length > MAX_TEXT)
      throw new CommandError(
        STATUS.usage,
        `the search text has ${text.length} characters; it must have 1 to ${MAX_TEXT}`,
      );
    return list(text, options, self, terminal);
  });
}

function withFilters(command: Command): Command {
  return command
    .option('--user <name>', 'only the sessions of this user')
    .option('--node <node>', 'only the sessions on this node, such as web or web.berlin')
    .option('--site <name>', 'only the sessions at this site')
    .option('--since <time>', `only sessions that started at or after this time: ${AUDIT_TIME_FORMS}`)
    .option('--until <time>', 'only sessions that started before this time')
    .option(
      '--limit <number>',
      'maximum number of recordings, or 0 for all (default: all; text on a terminal stops at 100)',
    )
    .option(...PARTIAL_OPTION)
    .option(...JSON_OPTION)
    .addOption(new Option('--csv', 'print as CSV that is safe to open in a spreadsheet').conflicts('json'));
}

async function list(text: string, options: ListOptions, self: Command, terminal: Terminal): Promise<void> {
  const [filter, limit, keys] = [
    readFilter(options),
    readLimitOption(options.limit, chooseDefaultLimit(options, terminal)),
    await readKeys(options),
  ];
  const results: Results = { count: 0, gaps: new Set(), locked: 0 };
  const printer = createPrinter(options, terminal);
  await RecordingsClient.connect(connectionFlags(self), async (client) => {
    for await (const page of client.pages(filter, text)) {
      if (page.omission !== undefined) results.gaps.add(page.omission);
      for (const { detail } of page.silent) results.gaps.add(detail);
      for (const listed of page.recordings) {
        const lines = text === '' ? undefined : await search(listed, page, { client, text, keys, results });
        if (lines?.length === 0) continue;
        results.count += 1;
        if (results.count > limit) return;
        printer.add({ ...listed, ...(lines && { lines }) });
      }
    }
  });
  printer.end();
  const { count, gaps, locked } = results;
  if (count > limit) terminal.note(`showing the newest ${limit} recordings; use --limit 0 to show all\n`);
  if (count === 0 && gaps.size === 0 && options.json !== true) terminal.note('no matching recordings\n');
  if (gaps.size > 0) {
    terminal.note(`xylem: recordings may be missing: ${escapeUnprintable([...gaps].join('; '))}\n`);
    markPartial(undefined, STATUS.temporary);
  }
  if (locked > 0) {
    const what = `${locked} encrypted ${locked === 1 ? 'recording was' : 'recordings were'}`;
    const remedy = keys.identities.length === 0 ? 'add --identity FILE' : 'no key in --identity decrypts them';
    terminal.note(`xylem: ${what} not searched; ${remedy}\n`);
    if (count > 0) markPartial(undefined, STATUS.denied);
  }
  failIfPartial(self);
  if (text !== '' && count === 0) throw new CommandError(locked > 0 ? STATUS.denied : STATUS.failed, '');
}

/** Prints JSON and CSV as the recordings arrive, and a table at the end, when the widths of its columns are known. */
function createPrinter({ json, csv }: ListOptions, terminal: Terminal): { add(found: Found): void; end(): void } {
  if (json !== true && csv !== true) {
    const rows: Found[] = [];
    return { add: (found) => void rows.push(found), end: () => terminal.out(formatTable(rows)) };
  }
  const [header, separator, footer, empty] =
    json === true ? ['[\n', ',\n', '\n]\n', '[]\n'] : [`${CSV_HEADER}\r\n`, '', '', `${CSV_HEADER}\r\n`];
  let isEmpty = true;
  return {
    add(found) {
      const row =
        json === true ? formatJsonOutput([toJson(found)]).slice(header.length, -footer.length) : formatCsvRow(found);
      terminal.out(`${isEmpty ? header : separator}${row}`);
      isEmpty = false;
    },
    end: () => terminal.out(isEmpty ? empty : footer),
  };
}

interface Search {
  readonly client: RecordingsClient;
  readonly text: string;
  readonly keys: RecordingKeys;
  readonly results: Results;
}

/**
 * Returns a recording's matching lines. Root proxies search unencrypted recordings; encrypted recordings are downloaded
 * and searched locally.
 */
async function search(
  listed: ListedRecording,
  page: RecordingPage,
  { client, text, keys, results }: Search,
): Promise<readonly MatchingLine[]> {
  const remote = page.matches
    .filter(({ id }) => listed.files.some((file) => file.id === id))
    .flatMap(({ lines }) => lines);
  if (!listed.isEncrypted) return mergeMatchingLines(remote);
  const opened = keys.identities.length === 0 ? undefined : await client.open(listed, page, keys);
  if (opened === undefined || opened.encryptedSegments > 0) results.locked += 1;
  if (opened !== undefined && !['verified', 'running'].includes(opened.verdict.status))
    results.gaps.add(`recording ${listed.id} is ${opened.verdict.status}`);
  return mergeMatchingLines(opened === undefined ? remote : await searchEvents(opened, new TextQuery(text)));
}

async function searchEvents({ events }: OpenedRecording, query: TextQuery): Promise<readonly MatchingLine[]> {
  const lines: MatchingLine[] = [];
  let partial = NO_PARTIAL_LINE;
  for (let start = 0; start < events.length; start += EVENTS_PER_BLOCK) {
    const block = events.slice(start, start + EVENTS_PER_BLOCK).map((event) => formatEvent(...event));
    const visible = await extractVisibleText(
      Buffer.from(block.join('')),
      partial,
      start + EVENTS_PER_BLOCK >= events.length,
    );
    lines.push(...query.find(visible.text, 3));
    ({ partial } = visible);
  }
  return lines;
}

/** Returns a time such as `2026-03-01T12:00:00Z`. */
export function formatStart(startedAtMs: number): string {
  const date = new Date(startedAtMs);
  return Number.isNaN(date.getTime()) ? 'unknown' : truncateToSeconds(date.toISOString());
}

function toJson({ startedAtMs, durationMs, files, ...rest }: Found): object {
  const parts = files.map(({ id, proxy, isArchived, bytes }) => ({ id, proxy, isArchived, bytes }));
  return { ...rest, startedAt: formatStart(startedAtMs), durationMs: Math.round(durationMs), files: parts };
}

function formatCsvRow(found: Found): string {
  const { id, startedAtMs, user, login, address, durationMs, bytes, state, isEncrypted, lines = [] } = found;
  const matches = lines.map(({ seconds, text }) => `${formatPlaybackTime(seconds)} ${text}`).join(' | ');
  const length = Math.round(durationMs / 1_000);
  const cells = [id, formatStart(startedAtMs), user, address, login, length, bytes, state, isEncrypted, matches];
  return `${formatCsvCells(cells.map(String))}\r\n`;
}

function formatTable(found: readonly Found[]): string {
  if (found.length === 0) return '';
  const rows = found.map(({ id, startedAtMs, user, login, address, durationMs, bytes, state, isEncrypted }) =>
    [
      id,
      formatStart(startedAtMs),
      user,
      address.replace(/:22$/, ''),
      login,
      formatPlaybackTime(durationMs / 1_000),
      formatSize(bytes),
      [
        ...(state === 'ended' ? [] : [state === 'running' ? state : LOSS_NOTES[state]]),
        ...(isEncrypted ? ['encrypted'] : []),
      ].join(', '),
    ].map(escapeUnprintable),
  );
  const lines = formatColumns([['ID', 'STARTED', 'USER', 'NODE', 'ACCOUNT', 'LENGTH', 'SIZE', 'NOTES'], ...rows]);
  const matchesOf = (row: number): readonly string[] =>
    (found[row - 1]?.lines ?? []).map(
      ({ seconds, text }) => `    ${formatPlaybackTime(seconds)}  ${escapeUnprintable(text)}`,
    );
  return `${lines.flatMap((line, row) => [line, ...matchesOf(row)]).join('\n')}\n`;
}

function readFilter({ user: name, node = '', site = '', ...period }: ListOptions): Partial<wire.RecordingFilter> {
  const { sinceMs, untilMs } = readPeriodOptions(period);
  const user = name === undefined ? '' : normalizeUserName(name.replace(/^user\//, ''));
  if (user === undefined)
    throw new CommandError(STATUS.usage, `invalid --user ${JSON.stringify(name)}; ${USER_NAME_RULE}`);
  return { user, node: foldHostName(node), leaf: foldCase(site), sinceMs, untilMs };
}
