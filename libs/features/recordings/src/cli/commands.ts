import { formatColumns, formatSize } from '@xylem/status';
import type { Command } from 'commander';
import { formatJsonOutput, JSON_OPTION } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addClientCommand, addCommandGroup } from '@xylem/client/options/common';
import type { OpenedRecording } from '../index.ts';
import { formatPlaybackTime, isDatabaseSession, listActivities } from '../view.ts';
import { addExportCommand, formatPlainText } from './export.ts';
import { withKeyOptions } from './keys.ts';
import type { KeyOptions } from './keys.ts';
import { addListCommands } from './list.ts';
import { assertWhole, describeSession, fetchRecording, formatVerdict, recordingToJson } from './fetch-recording.ts';
import { addPlayCommand } from './play.ts';

export function addRecordingsCommand(program: Command, terminal: Terminal): void {
  const recordings = addCommandGroup(program, 'recordings', 'list, search, verify, play and export recorded sessions');
  addListCommands(recordings, terminal);
  withKeyOptions(
    addClientCommand(
      recordings,
      'show <id>',
      'verify a recording and list its commands, file operations or statements',
    ),
  )
    .option(...JSON_OPTION)
    .action(async (id: string, options: KeyOptions & JsonFlag, self: Command) => {
      const recording = await fetchRecording(id, options, self);
      terminal.out(options.json === true ? formatJsonOutput(recordingToJson(recording)) : formatSummary(recording));
      if (options.json !== true && isDatabaseSession(recording.events)) {
        terminal.out('\n');
        for (const piece of formatPlainText(recording)) terminal.out(piece);
      }
      if (
        options.json !== true &&
        !isDatabaseSession(recording.events) &&
        recording.events.some(([, code]) => code === 'o')
      )
        terminal.note(
          `commands typed in a shell are not listed; to read the session's text: xylem recordings export ${id.trim()} --format text\n`,
        );
      assertWhole(recording, options);
    });
  addPlayCommand(recordings, terminal);
  addExportCommand(recordings, terminal);
}

function formatSummary(recording: OpenedRecording): string {
  // The subject comes last, because it can be very long.
  const rows = listActivities(recording.events).map(({ seconds, kind, result, bytes, subject }) => [
    formatPlaybackTime(seconds),
    kind,
    result,
    bytes === undefined ? '' : formatSize(bytes),
    subject,
  ]);
  const table =
    rows.length === 0 ? [] : ['', ...formatColumns([['TIME', 'ACTION', 'RESULT', 'SIZE', 'DETAILS'], ...rows])];
  return `${describeSession(recording)}\n${formatVerdict(recording)}${table.map((line) => `${line}\n`).join('')}`;
}
