/** Asks the registry what a set of resource files would change, for `xylem apply`, `diff` and `export`. */
import { ResourceService } from '@xylem/wire/admin';
import type { resources } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { readResourceFiles } from './files.ts';
import { describePlan, formatCounts, formatLines, formatPlan, formatProblem, hasDifferences } from './format-plan.ts';

export interface DesiredFlags extends JsonFlag {
  readonly owner?: string;
  readonly prune?: boolean;
  readonly release?: boolean;
  readonly takeOver?: boolean;
  readonly otherDeployment?: boolean;
  readonly expect?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

/** Applying thousands of users needs more time and larger messages than any other administrative call. */
const DEFAULT_DEADLINE_MS = 600_000;
const MAX_MESSAGE_BYTES = 16 * 1024 * 1024;

export const EXAMPLE = `
Examples:
  xylem export --out access/     write the current resources to files
  xylem diff access/             show what would change, and who gains and loses access
  xylem apply access/            apply the files; with complete: true or --prune, remove what was deleted from them

See docs/operate/configuration-as-code.md for the format.`;

export function withDesiredOptions(command: Command): Command {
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

export async function diff(terminal: Terminal, paths: string[], flags: DesiredFlags, command: Command): Promise<void> {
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

export async function fetchPlan(
  desired: resources.DesiredResources,
  command: Command,
): Promise<resources.ResourcePlan> {
  const response = await call(command, ({ channel, deadlineMs }) =>
    channel.unary(ResourceService.diffResources, { desired }, deadlineMs),
  );
  return requirePlan(response);
}

export function readDesired(paths: readonly string[], flags: DesiredFlags): resources.DesiredResources {
  const { owner = '', prune = false, release = false, takeOver = false, otherDeployment } = flags;
  if (flags.owner === '') throw new CommandError(STATUS.usage, '--owner is empty; give a name, or omit the option');
  return { files: readResourceFiles(paths, prune), owner, prune, release, takeOver, otherDeployment };
}

export function call<Response>(command: Command, run: (registry: Registry) => Promise<Response>): Promise<Response> {
  const flags = adminFlags(command);
  const deadline = flags.timeoutMs === undefined && { deadlineMs: DEFAULT_DEADLINE_MS };
  return withRegistry(flags, (registry) => run({ ...registry, ...deadline }), MAX_MESSAGE_BYTES);
}

export function requirePlan({ plan }: Pick<resources.DiffResourcesResponse, 'plan'>): resources.ResourcePlan {
  if (plan === undefined) throw new CommandError(STATUS.protocol, "the registry's response has no plan");
  return plan;
}

export function rejectProblems({ problems }: resources.ResourcePlan): void {
  if (problems.length === 0) return;
  const lines = ['the files are not valid, so nothing was changed', ...problems.map(formatProblem)];
  throw new CommandError(STATUS.usage, lines.join('\n  '));
}

export function printWarnings(terminal: Terminal, warnings: readonly string[]): void {
  if (warnings.length > 0) terminal.note(formatLines(warnings.map((warning) => `warning: ${warning}`)));
}
