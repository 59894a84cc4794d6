import { stat } from 'node:fs/promises';
import { escapeUnprintable } from '@xylem/base';
import { AuditError, verifyAudit, verifyAuditSegments } from '@xylem/audit';
import type { AuditReport } from '@xylem/audit';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { addAuditSearchCommand } from './search.ts';

interface VerifyOptions {
  readonly json?: boolean;
  readonly expect?: string;
  readonly log?: string;
}

export function addAuditCommands(program: Command, terminal: Terminal): void {
  addAuditSearchCommand(program, terminal)
    .command('verify <file...>')
    .description(
      "verify the hash chain of one service's audit files, oldest first, or of a directory downloaded from the audit storage bucket",
    )
    .option('--expect <chain>', 'require the chain to contain this head hash, as printed by an earlier verification')
    .option('--log <name>', 'in a directory, verify only the logs whose name contains this text')
    .option('--json', 'print as JSON')
    .action(async (paths: readonly string[], options: VerifyOptions) => {
      const [first = ''] = paths;
      const isDirectory = paths.length === 1 && (await stat(first).catch(() => undefined))?.isDirectory() === true;
      const verifying = isDirectory ? verifyDirectory(first, options) : verifyFiles(paths, options);
      const { sound, json, text } = await verifying.catch((error: unknown) => {
        throw error instanceof AuditError ? new CommandError(STATUS.usage, error.message, { cause: error }) : error;
      });
      terminal.out(options.json === true ? formatJsonOutput({ sound, ...json }) : text);
      if (!sound) throw new CommandError(STATUS.failed, 'audit verification failed');
    });
}

interface Verification {
  readonly sound: boolean;
  readonly json: object;
  readonly text: string;
}

async function verifyFiles(paths: readonly string[], options: VerifyOptions): Promise<Verification> {
  if (options.log !== undefined) throw new AuditError('--log applies only to a directory; remove it to verify files');
  const report = await verifyAudit(paths, options.expect?.trim().toLowerCase());
  return { sound: report.faults.length === 0, json: report, text: reportText(report) };
}

async function verifyDirectory(directory: string, { expect, log }: VerifyOptions): Promise<Verification> {
  const reports = [...(await verifyAuditSegments(directory, { expected: expect?.trim().toLowerCase(), only: log }))];
  if (expect !== undefined && reports.length > 1) {
    const names = escapeUnprintable(reports.map(([name]) => name).join(', '));
    throw new AuditError(`--expect applies to one log, but the directory has ${names}; select one with --log`);
  }
  return {
    sound: reports.every(([, { faults }]) => faults.length === 0),
    json: { logs: Object.fromEntries(reports) },
    text: reports.map(([name, report]) => `${escapeUnprintable(name)}\n${reportText(report)}`).join('\n'),
  };
}

function reportText({ lines, head, firstSequence, lost, unchained, restarts, faults }: AuditReport): string {
  const text = faults.map(({ path, line, what }) => `${escapeUnprintable(path)}:${line}: ${what}`);
  if (lines === 0)
    return [...text, unchained === 0 ? 'no audit lines' : 'no audit lines with a hash to verify', ''].join('\n');
  text.push(
    `${lines} lines, ${firstSequence} to ${head.sequence}; the chain is ${faults.length === 0 ? 'intact' : 'broken'}`,
  );
  if (firstSequence > 1) text.push(`lines before ${firstSequence} are in earlier files, which were not checked`);
  if (lost > 0) text.push(`the log reports ${lost} lines lost while it could not be written`);
  if (unchained > 0)
    text.push(`${unchained} more lines have no hash; changes made before the chain resumed are undetectable`);
  if (restarts > 0)
    text.push(`the chain restarts ${restarts} times; the head hash covers only the lines since the last restart`);
  return [...text, `head ${head.chain}`, ''].join('\n');
}
