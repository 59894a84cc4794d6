import { writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { errorCode, errorMessage } from '@xylem/base';
import { Option } from 'commander';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { escapeJsonControls, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addClientCommand } from '@xylem/client/options/common';
import { syncDirectory } from '@xylem/platform';
import { formatAsciicast, listRawBytes } from '../index.ts';
import type { OpenedRecording } from '../index.ts';
import { isDatabaseSession } from '../view.ts';
import { PlainTextFilter } from './output-filter.ts';
import { outputOf } from './player.ts';
import { withKeyOptions } from './keys.ts';
import type { KeyOptions } from './keys.ts';
import { assertWhole, fetchRecording, formatVerdict, isLocked, recordingToJson } from './fetch-recording.ts';
import { formatStatementCsv, formatStatementTable } from './statements.ts';

interface ExportOptions extends KeyOptions, JsonFlag {
  readonly format?: 'asciicast' | 'text' | 'csv' | 'raw';
  readonly output?: string;
}

const PIECE_CHARACTERS = 65_536;

export function addExportCommand(recordings: Command, terminal: Terminal): void {
  const format = new Option(
    '--format <format>',
    'output format (default: asciicast). An --output file that ends in .txt selects text, and .csv selects csv for a database session. raw writes the original bytes of the session, and requires --output',
  );
  withKeyOptions(addClientCommand(recordings, 'export <id>', 'verify a recording and write it as one file'))
    .addOption(format.choices(['asciicast', 'text', 'csv', 'raw']))
    .addOption(
      new Option('--json', 'write the verification result, the activities and the text as JSON').conflicts('format'),
    )
    .option('-o, --output <file>', 'write to this new file, which only you can read (default: standard output)')
    .action(async (id: string, options: ExportOptions, self: Command) => {
      if (options.format === 'raw' && (options.output ?? '-') === '-')
        throw new CommandError(
          STATUS.usage,
          '--format raw needs --output FILE, because its bytes can control a terminal',
        );
      const recording = await fetchRecording(id, options, self);
      if (options.format === 'csv' && !isLocked(recording) && !isDatabaseSession(recording.events))
        throw new CommandError(
          STATUS.usage,
          `recording ${id} has no database statements to write as CSV; use --format text`,
        );
      if (!isLocked(recording)) await write(recording, options, terminal);
      terminal.note(formatVerdict(recording));
      assertWhole(recording, options);
    });
}

function* formatExport(recording: OpenedRecording, { json, output = '', format }: ExportOptions): Generator<string> {
  if (json === true)
    yield formatJsonOutput({ ...recordingToJson(recording), text: [...formatPlainText(recording)].join('') });
  else if (format === 'csv' || (format === undefined && output.endsWith('.csv') && isDatabaseSession(recording.events)))
    yield* joinPieces(formatStatementCsv(recording));
  else if ((format ?? (output.endsWith('.txt') ? 'text' : 'asciicast')) === 'text') yield* formatPlainText(recording);
  else for (const piece of formatAsciicast(recording)) yield escapeJsonControls(piece);
}

/** Yields plain text in pieces: the output without escape sequences, or the statement table of a database session. */
export function formatPlainText(recording: OpenedRecording): Generator<string> {
  return joinPieces(isDatabaseSession(recording.events) ? formatStatementTable(recording) : filterOutput(recording));
}

function* filterOutput({ events }: OpenedRecording): Generator<string> {
  const filter = new PlainTextFilter();
  for (const event of events) yield filter.write(outputOf(event));
  yield filter.end();
}

function* joinPieces(pieces: Iterable<string>): Generator<string> {
  let text = '';
  for (const piece of pieces) {
    text += piece;
    if (text.length < PIECE_CHARACTERS) continue;
    yield text;
    text = '';
  }
  yield text;
}

async function write(recording: OpenedRecording, options: ExportOptions, terminal: Terminal): Promise<void> {
  const { output: file = '-', format } = options;
  if (file === '-') {
    for (const piece of formatExport(recording, options)) terminal.out(piece);
    return;
  }
  const pieces = format === 'raw' ? listRawBytes(recording.events) : formatExport(recording, options);
  await writeFile(file, pieces, { flag: 'wx', mode: 0o600, flush: true }).catch((cause: unknown) => {
    const exists = errorCode(cause) === 'EEXIST';
    const problem = exists ? 'it exists; remove it, or choose another name' : errorMessage(cause);
    throw new CommandError(STATUS.failed, `cannot write ${file}: ${problem}`, { cause });
  });
  syncDirectory(dirname(file));
}
