import { ResourceService } from '@xylem/wire/admin';
import type { resources } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import { seemsInteractive } from '@xylem/client/options/interactive';
import { confirmInTime } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { describePlan, formatCounts, formatLines, formatPlan } from '../../shared/resources/format-plan.ts';
import {
  withDesiredOptions,
  diff,
  fetchPlan,
  readDesired,
  call,
  requirePlan,
  rejectProblems,
  printWarnings,
} from '../../shared/resources/plan.ts';
import type { DesiredFlags } from '../../shared/resources/plan.ts';

export function addApplyCommand(program: Command, terminal: Terminal): void {
  withDesiredOptions(program.command('apply <path...>'))
    .description('apply the policy, users and other resources in files or directories, all or nothing')
    .option('--expect <revision>', 'fail if the resources have changed since xylem diff printed this revision')
    .option('--yes', 'in a terminal, do not ask before removing more than one resource')
    .addOption(new Option('--dry-run', 'change nothing; the same as xylem diff').conflicts('expect'))
    .action((paths: string[], flags: DesiredFlags, self: Command) =>
      (flags.dryRun === true ? diff : apply)(terminal, paths, flags, self),
    );
}

async function apply(terminal: Terminal, paths: string[], flags: DesiredFlags, command: Command): Promise<void> {
  // An unset shell variable must not turn the check off.
  if (flags.expect === '') throw new CommandError(STATUS.usage, '--expect is empty; see the revision in: xylem diff');
  const desired = readDesired(paths, flags);
  const mayAsk = flags.yes !== true && flags.json !== true && seemsInteractive(paths.includes('-'));
  const expectedRevision = flags.expect ?? (mayAsk ? await confirmRemovals(terminal, desired, command) : '');
  const request = { desired, expectedRevision };
  const response = await call(command, ({ channel, deadlineMs }) =>
    channel.unary(ResourceService.applyResources, request, deadlineMs),
  );
  const plan = requirePlan(response);
  const { accepted, finished, skipped } = response;
  if (flags.json === true) terminal.out(formatJsonOutput({ ...describePlan(plan), accepted, finished, skipped }));
  rejectProblems(plan);
  if (flags.json !== true) {
    const summary = plan.changes.length === 0 ? 'nothing to change' : formatCounts(plan, finished);
    terminal.out(`${formatPlan(plan)}${summary}\n`);
    printWarnings(terminal, [...plan.warnings, ...skipped]);
  }
  if (!finished) {
    const problem =
      'the changes were accepted, but writing them was interrupted; the registries will finish writing them';
    throw new CommandError(STATUS.temporary, `${problem}; check with: xylem diff`);
  }
  if (skipped.length > 0)
    throw new CommandError(STATUS.temporary, 'other commands changed some resources meanwhile; run xylem apply again');
}

/** Asks before several resources are removed. Returns the confirmed revision, or '' if no question was needed. */
async function confirmRemovals(
  terminal: Terminal,
  desired: resources.DesiredResources,
  command: Command,
): Promise<string> {
  const plan = await fetchPlan(desired, command);
  rejectProblems(plan);
  const removals = plan.changes.filter(({ action }) => action === 'remove');
  if (removals.length <= 1) return '';
  terminal.note(formatLines(removals.map(({ kind, name }) => `- ${kind} ${name}`)));
  await confirmInTime(`remove ${removals.length} resources that are not in the files?`, terminal);
  return plan.revision;
}
