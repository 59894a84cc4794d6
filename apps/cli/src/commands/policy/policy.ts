import { readFileSync, statSync } from 'node:fs';
import { escapeUnprintable } from '@xylem/base';
import { decodeText } from '@xylem/base/encoding';
import { StatusError } from '@xylem/grpc';
import { editForeignFile } from '@xylem/platform';
import { formatColumns } from '@xylem/status';
import { expandHome } from '@xylem/platform/home';
import { AdminService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { seemsInteractive } from '@xylem/client/options/interactive';
import { confirmInTime } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { adminFlags, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { checkPolicy } from './check.ts';
import { diffPolicy } from './diff.ts';
import { addPolicyEditCommands } from './grant.ts';
import { warnIfManaged } from '../../shared/admin/preview.ts';
import { findBlankPolicyProblem } from '@xylem/policy';
import { DEFAULT_MAX_REMOVALS } from '@xylem/policy/review';
import { readUserName } from '../../shared/options/user-name.ts';

/** Matches the header that `xylem policy get` writes, which records the version that the file is based on. */
const HEADER = /^# xylem policy version ([0-9]{1,15})\b.*(?:\r?\n|$)/;

/**
 * Terminal control and bidirectional override characters. They are escaped because the registry's response is not
 * trusted.
 */
const ACTING = /\r(?!\n)|[^\P{Cc}\r\n\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

async function getPolicy({ channel, deadlineMs }: Registry, version: number, json: boolean): Promise<string> {
  const policy = await channel.unary(AdminService.getPolicy, { version: BigInt(version) }, deadlineMs);
  if (json) return formatJsonOutput({ version: Number(policy.version), yaml: policy.yaml });
  if (policy.version === 0n) return '# no policy is set: all connections are denied; see docs/operate/policy.md\n';
  const yaml = policy.yaml.replaceAll(ACTING, escapeUnprintable);
  const end = yaml.endsWith('\n') ? '' : '\n';
  return `# xylem policy version ${policy.version}: \`xylem policy set\` rejects this file if the active version has changed\n${yaml}${end}`;
}

interface SetPolicyOptions {
  readonly text: string;
  /** The source file. Its header is updated to the new version, so that the file can be edited and applied again. */
  readonly file?: string;
  /** The version that must be active. Defaults to the version in the header, or else to the current version. */
  readonly expected: number | undefined;
  readonly checkOnly: boolean;
  readonly allowShorter?: boolean;
}

/**
 * Applies or checks a policy and returns the result message. Rejects with a CommandError that lists all validation
 * errors.
 */
async function setPolicy({ channel, deadlineMs }: Registry, options: SetPolicyOptions): Promise<string> {
  const [header = '', named] = HEADER.exec(options.text) ?? [];
  const yaml = options.text.slice(header.length);
  const expected = options.expected ?? (named === undefined ? undefined : Number(named));
  const expectedVersion = expected === undefined ? await fetchActiveVersion({ channel, deadlineMs }) : BigInt(expected);
  const request = { yaml, expectedVersion, checkOnly: options.checkOnly, allowShorter: options.allowShorter };
  const { version, warnings, problems, unconfirmed } = await channel.unary(AdminService.setPolicy, request, deadlineMs);
  const listed = (lines: readonly string[], prefix: string): string =>
    lines.map((line) => `${prefix}${escapeUnprintable(line)}\n`).join('');
  if (problems.length > 0) {
    // Validate again with the header included, so that line numbers match the file.
    const whole = { ...request, yaml: options.text, checkOnly: true };
    const found = header === '' ? problems : (await channel.unary(AdminService.setPolicy, whole, deadlineMs)).problems;
    throw new CommandError(STATUS.usage, `the policy is not valid\n${listed(found, '  ').trimEnd()}`);
  }
  if (options.checkOnly) return `${listed(warnings, 'warning: ')}the policy is valid\n`;
  const headerNotice = header === '' || options.file === undefined ? '' : renewHeader(options.file, version);
  return `${listed(warnings, 'warning: ')}version ${version} of the policy is ${unconfirmed === undefined ? 'now active' : 'stored'}${headerNotice}\n`;
}

/**
 * Updates only the version in the header. The file is read again because an editor may have saved it in the meantime.
 */
function renewHeader(file: string, version: bigint): string {
  try {
    const path = expandHome(file);
    // Reading a pipe a second time would block.
    if (!statSync(path).isFile()) return '';
    if (!HEADER.test(decodeText(readFileSync(path)))) return '';
    // Skip the backup file: the registry keeps every version, and a backup would clutter the user's repository.
    editForeignFile(path, (text = '') => text.replace(/[0-9]+/, String(version)), { backup: false });
    return `; updated the version in the first line of ${file}`;
  } catch {
    return `; before applying ${file} again, change the version in its first line to ${version}`;
  }
}

async function fetchActiveVersion({ channel, deadlineMs }: Registry): Promise<bigint> {
  return (await channel.unary(AdminService.getPolicy, { version: 0n }, deadlineMs)).version;
}

async function policyHistory({ channel, deadlineMs }: Registry, json: boolean): Promise<string> {
  const { versions } = await channel.unary(AdminService.listPolicies, {}, deadlineMs);
  const summaries = versions.map(({ version, setBy, setAtMs }) => ({
    version: Number(version),
    setBy,
    setAt: new Date(Number(setAtMs)).toISOString(),
  }));
  if (json) return formatJsonOutput({ versions: summaries });
  if (summaries.length === 0) return 'no policy is set: all connections are denied\n';
  const rows = summaries.map(({ version, setBy, setAt }, index) =>
    [String(version), setAt, setBy, index === 0 ? 'active' : ''].map(escapeUnprintable),
  );
  return `${formatColumns([['VERSION', 'SET AT', 'BY', ''], ...rows]).join('\n')}\n`;
}

const POLICY_EXAMPLE = `
Examples:
  xylem policy grant group:ops --site tokyo --node web:22 --login deploy
  xylem policy role carol admin

  For anything else, save the active policy, add a rule such as the one below, and apply the file.

  xylem policy get > policy.yaml

  - name: carol-web-access
    allow: [carol]
    sites: [tokyo]
    nodes: ['web:22,80']

  xylem policy diff policy.yaml
  xylem policy set policy.yaml`;

export function addPolicyCommand(program: Command, terminal: Terminal): void {
  const policy = program
    .command('policy')
    .description('manage the access policy')
    .helpCommand(false)
    .addHelpText('after', POLICY_EXAMPLE);
  addPolicyEditCommands(policy, terminal);
  withAdminOptions(policy.command('get'))
    .description('print the active policy as editable YAML')
    .option('--version-number <number>', 'print an earlier version (see xylem policy history)', readVersion)
    .option('--json', 'print the version and the YAML text as JSON')
    .action(async ({ versionNumber = 0, json = false }: { versionNumber?: number; json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => getPolicy(registry, versionNumber, json));
    });
  addDiffCommand(policy, terminal);
  withAdminOptions(policy.command('set <file>'))
    .description('apply a policy from a file, or - for standard input')
    .option('--expect <version>', 'fail unless the active policy has this version number', readVersion)
    .option('--check', 'report errors and warnings without applying the policy')
    .option('--yes', `accept a file with over ${DEFAULT_MAX_REMOVALS} rules and apps fewer than the active policy`)
    .action(async (file: string, options: { expect?: number; check?: boolean; yes?: boolean }, self: Command) => {
      const text = readInputFile(file);
      // A registry below the support window would accept it.
      const blank = findBlankPolicyProblem(text);
      if (blank !== undefined) throw new CommandError(STATUS.usage, blank);
      const { expect: expected, check: checkOnly = false } = options;
      const request = { text, ...(file !== '-' && { file }), expected, checkOnly, allowShorter: options.yes === true };
      try {
        await printFromRegistry(terminal, self, async (registry) => {
          if (!checkOnly) await warnIfManaged(registry, { kind: 'Policy', name: 'policy' }, terminal);
          return setPolicy(registry, request);
        });
      } catch (error) {
        const { cause } = error instanceof CommandError ? error : {};
        if (!(cause instanceof StatusError && cause.reason === 'shorter-policy' && seemsInteractive(file === '-')))
          throw error;
        // The remedy follows the first semicolon.
        await confirmInTime(`${escapeUnprintable(cause.detail.replace(/;.*/s, ''))}; set it anyway?`, terminal);
        await printFromRegistry(terminal, self, (registry) => setPolicy(registry, { ...request, allowShorter: true }));
      }
    });
  withAdminOptions(policy.command('check <user> <[account@]node[.site][:port]>'))
    .description(
      'explain whether a user may reach a node or open an app (give its host name), even if it is offline; exits with 77 if denied',
    )
    .option('--group <name>', 'assume that single sign-on provides this group (repeatable)', append)
    .option('--json', 'print as JSON')
    .action(async (user: string, target: string, options: CheckFlags, self: Command) => {
      const { group: groups = [], json = false } = options;
      const query = { user: readUserName(user), target, groups, json };
      const { text, allowed, unknownTarget } = await withRegistry(adminFlags(self), (registry) =>
        checkPolicy(registry, query),
      );
      terminal.out(text);
      if (unknownTarget !== undefined) terminal.note(`warning: ${escapeUnprintable(unknownTarget)}\n`);
      if (!allowed) process.exitCode = STATUS.denied;
    });
  withAdminOptions(policy.command('history'))
    .description('list stored policy versions')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => policyHistory(registry, options.json === true));
    });
}

function addDiffCommand(policy: Command, terminal: Terminal): void {
  withAdminOptions(policy.command('diff <file>'))
    .description('show the changed lines and who gains and loses access; exits with 1 if the file differs')
    .option('--json', 'print as JSON')
    .action(async (file: string, { json = false }: { json?: boolean }, self: Command) => {
      const text = readInputFile(file);
      const [header = ''] = HEADER.exec(text) ?? [];
      const diff = await withRegistry(adminFlags(self), (registry) => diffPolicy(registry, { text, header }, json));
      terminal.out(diff.text);
      for (const note of diff.notes) terminal.note(`${note}\n`);
      if (diff.differs) process.exitCode = STATUS.failed;
    });
}

interface CheckFlags {
  readonly group?: readonly string[];
  readonly json?: boolean;
}

function readVersion(text: string): number {
  if (/^[0-9]{1,15}$/.test(text)) return Number(text);
  throw new CommandError(STATUS.usage, `invalid policy version ${JSON.stringify(text)}; see: xylem policy history`);
}
