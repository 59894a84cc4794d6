import { escapeUnprintable } from '@xylem/base';
import { ResourceService } from '@xylem/wire/admin';
import type { resources } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { seemsInteractive } from '@xylem/client/options/interactive';
import { confirmInTime } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { readResourceFiles, writeResourceFiles } from './files.ts';
import { describePlan, formatCounts, formatLines, formatPlan, formatProblem, hasDifferences } from './format-plan.ts';

interface DesiredFlags extends JsonFlag {
  readonly owner?: string;
  readonly prune?: boolean;
  readonly release?: boolean;
  readonly takeOver?: boolean;
  readonly otherDeployment?: boolean;
  readonly expect?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

interface ExportFlags {
  readonly out?: string;
  readonly owner?: string;
  readonly partial?: boolean;
}

/** Applying thousands of users needs more time and larger messages than any other administrative call. */
const DEFAULT_DEADLINE_MS = 600_000;
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;
/** Terminal control and bidirectional override characters. */
const ACTING = /[^\P{Cc}\n\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

const EXAMPLE = `
Examples:
  xylem export --out access/     write the current resources to files
  xylem diff access/             show what would change, and who gains and loses access
  xylem apply access/            apply the files; with complete: true or --prune, remove what was deleted from them

See docs/operate/configuration-as-code.md for the format.`;

/** Registers `xylem apply`, `xylem diff` and `xylem export`. */
export function addResourceCommands(program: Command, terminal: Terminal): void {
  withDesiredOptions(program.command('apply <path...>'))
    .description('apply the policy, users and other resources in files or directories, all or nothing')
    .option('--expect <revision>', 'fail if the resources have changed since xylem diff printed this revision')
    .option('--yes', 'in a terminal, do not ask before removing more than one resource')
    .addOption(new Option('--dry-run', 'change nothing; the same as xylem diff').conflicts('expect'))
    .action((paths: string[], flags: DesiredFlags, self: Command) =>
      (flags.dryRun === true ? diff : apply)(terminal, paths, flags, self),
    );
  withDesiredOptions(program.command('diff <path...>'))
    .description('show what xylem apply would change; exits with 1 if the files differ')
    .action((paths: string[], flags: DesiredFlags, self: Command) => diff(terminal, paths, flags, self));
  withAdminOptions(program.command('export'))
    .description('print the policy, users and other resources as YAML for xylem apply, without secrets')
    .option('--out <directory>', 'write one file for each kind into a new or empty directory')
    .option('--owner <name>', 'export only the resources of this owner')
    .option(
      '--partial',
      'omit the Deployment document; the files can then be applied to any deployment, and xylem apply removes resources that are not in the files only with --prune',
    )
    .addHelpText('after', EXAMPLE)
    .action(async ({ out, owner = '', partial = false }: ExportFlags, self: Command) => {
      const { files, warnings } = await call(self, ({ channel, deadlineMs }) =>
        channel.unary(ResourceService.exportResources, { owner, declareDeployment: !partial }, deadlineMs),
      );
      printWarnings(terminal, warnings);
      if (files.length === 0) terminal.note('there are no resources to export\n');
      else if (out === undefined) terminal.out(escapeForTerminal(files.map(({ text }) => text).join('')));
      else {
        writeResourceFiles(out, files);
        terminal.out(formatLines([`wrote ${files.map(({ path }) => path).join(', ')} to ${out}`]));
      }
    });
}

function withDesiredOptions(command: Command): Command {
  return withAdminOptions(command)
    .option(
      '--owner <name>',
      'name of the owner that manages these resources, such as a Git repository (default: "default")',
    )
    .addOption(
      new Option(
        '--prune',
        'remove the owner\'s resources that are not in the files, as "complete: true" in the Deployment document does',
      ).conflicts('release'),
    )
    .option('--release', "keep the owner's resources that are not in the files, but stop managing those resources")
    .option('--take-over', 'take over resources that belong to another owner')
    .option('--other-deployment', 'accept files that name another deployment')
    .option(...JSON_OPTION)
    .addHelpText('after', EXAMPLE);
}

async function diff(terminal: Terminal, paths: string[], flags: DesiredFlags, command: Command): Promise<void> {
  const plan = await fetchPlan(readDesired(paths, flags), command);
  if (flags.json === true) terminal.out(formatJsonOutput(describePlan(plan)));
  rejectProblems(plan);
  if (hasDifferences(plan)) process.exitCode = STATUS.failed;
  if (flags.json === true) return;
  const summary = formatLines([`${formatCounts(plan, false)} (revision ${plan.revision})`]);
  if (hasDifferences(plan)) terminal.out(formatPlan(plan) + summary);
  else if (plan.changes.length > 0) terminal.note(`only the owners of resources differ: ${summary}`);
  printWarnings(terminal, plan.warnings);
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

async function fetchPlan(desired: resources.DesiredResources, command: Command): Promise<resources.ResourcePlan> {
  const response = await call(command, ({ channel, deadlineMs }) =>
    channel.unary(ResourceService.diffResources, { desired }, deadlineMs),
  );
  return requirePlan(response);
}

function readDesired(paths: readonly string[], flags: DesiredFlags): resources.DesiredResources {
  const { owner = '', prune = false, release = false, takeOver = false, otherDeployment } = flags;
  if (flags.owner === '') throw new CommandError(STATUS.usage, '--owner is empty; give a name, or omit the option');
  return { files: readResourceFiles(paths, prune), owner, prune, release, takeOver, otherDeployment };
}

function call<Response>(command: Command, run: (registry: Registry) => Promise<Response>): Promise<Response> {
  const flags = adminFlags(command);
  const deadline = flags.timeoutMs === undefined && { deadlineMs: DEFAULT_DEADLINE_MS };
  return withRegistry(flags, (registry) => run({ ...registry, ...deadline }), MAX_MESSAGE_BYTES);
}

function requirePlan({ plan }: Pick<resources.DiffResourcesResponse, 'plan'>): resources.ResourcePlan {
  if (plan === undefined) throw new CommandError(STATUS.protocol, "the registry's response has no plan");
  return plan;
}

function rejectProblems({ problems }: resources.ResourcePlan): void {
  if (problems.length === 0) return;
  const lines = ['the files are not valid, so nothing was changed', ...problems.map(formatProblem)];
  throw new CommandError(STATUS.usage, lines.join('\n  '));
}

function printWarnings(terminal: Terminal, warnings: readonly string[]): void {
  if (warnings.length > 0) terminal.note(formatLines(warnings.map((warning) => `warning: ${warning}`)));
}

/** Escapes control characters only on a terminal, so that redirected output is unmodified. */
function escapeForTerminal(text: string): string {
  return process.stdout.isTTY ? text.replaceAll(ACTING, escapeUnprintable) : text;
}
