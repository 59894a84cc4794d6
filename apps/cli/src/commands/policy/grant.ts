/** `xylem policy grant`, `revoke`, `role`, `sharing` and `ls`, which work on single entries of the policy. */
import { escapeUnprintable } from '@xylem/base';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { adminFlags, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatAccessDuration, formatExpiry, formatSubject } from '@xylem/policy';
import { outlinePolicyText } from '@xylem/policy/review';
import type { RuleOutline } from '@xylem/policy/review';
import { formatColumns } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { listAccessChanges } from '../../shared/admin/access-changes.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface GrantFlags {
  readonly site?: string[];
  readonly node?: string[];
  readonly label?: string[];
  readonly login?: string[];
  readonly until?: string;
  readonly mfa?: string;
  readonly record?: boolean;
  readonly approver?: string[];
  readonly maxDuration?: string;
  readonly name?: string;
}

type Edit = Partial<Pick<admin.EditPolicyRequest, 'grant' | 'grantOnRequest' | 'revoke' | 'role' | 'sharing'>>;

const SHARING_HELP = `
<ways> says whom a share may admit besides its owner. Separate several with commas:
  users    colleagues, after their sign-in (xylem share --to)
  key      whoever has its key (xylem share --key)
  public   anyone (xylem share --public)
Or write self to allow shares only for their owner, or none to withdraw the permission.

Example:
  xylem policy sharing group:dev share.example users,key`;

export function addPolicyEditCommands(policy: Command, terminal: Terminal): void {
  const addEdit = (usage: string, description: string): Command =>
    withAdminOptions(policy.command(usage))
      .description(description)
      .option('--dry-run', 'show the changed lines and who gains and loses access, without changing anything')
      .option('--json', 'print as JSON');
  withAdminOptions(policy.command('ls'))
    .description('list the roles and rules of each user and group')
    .option('--json', 'print as JSON')
    .action(({ json = false }: { json?: boolean }, self: Command) =>
      printFromRegistry(terminal, self, (registry) => listEntries(registry, json)),
    );
  addEdit('grant <who>', 'add a rule that lets a user, group:NAME or everyone reach nodes')
    .option('--site <name>', "at this site, or '*' for all (repeatable)", append)
    .option('--node <name[:ports]>', "this node, such as web:22, or '*' for all (repeatable)", append)
    .option('--label <key=value>', 'only nodes with this label; makes --site and --node optional (repeatable)', append)
    .option('--login <account>', "as this SSH account (repeatable; default: the user's own name and accounts)", append)
    .option('--until <time>', 'end the access after this date or time, such as 2030-01-31')
    .option('--mfa <age>', 'require a second factor that is at most this old, such as 1h')
    .option('--record', 'also add a rule that records their sessions on these nodes')
    .option('--approver <who>', 'only on request, which this user or group:NAME approves (repeatable)', append)
    .option('--max-duration <time>', 'with --approver: the longest access that a request may ask for, such as 4h')
    .option('--name <rule>', "the rule's name (default: derived from the user or group, and the site or label)")
    .action((subject: string, flags: GrantFlags, self: Command) =>
      editPolicy(readGrant(subject, flags), self, terminal),
    );
  addEdit('revoke <who> <rule>', 'remove a user, group:NAME or everyone from a rule (see xylem policy ls)').action(
    (subject: string, rule: string, _flags: object, self: Command) =>
      editPolicy({ revoke: { subject, rule } }, self, terminal),
  );
  addEdit('role <who> <admin|auditor|none>', 'make a user or group:NAME an administrator or auditor, or neither')
    .option('--force', 'even if no administrator remains')
    .action((subject: string, role: string, { force = false }: { force?: boolean }, self: Command) =>
      editPolicy({ role: { subject, role, force } }, self, terminal),
    );
  addEdit('sharing <who> <domain> <ways>', 'let a user, group:NAME or everyone share local ports under a domain')
    .addHelpText('after', SHARING_HELP)
    .action((subject: string, domain: string, text: string, _flags: object, self: Command) => {
      const ways = text === 'self' || text === 'none' ? [] : text.split(',');
      return editPolicy({ sharing: { subject, domain, ways, remove: text === 'none' } }, self, terminal);
    });
}

function readGrant(subject: string, flags: GrantFlags): Edit {
  const { site: sites = [], node: nodes = [], label: labels = [], login: logins = [] } = flags;
  // An unset shell variable must not give access that never ends, or that needs no second factor.
  const empty = (['until', 'mfa'] as const).find((flag) => flags[flag] === '');
  if (empty !== undefined) throw new CommandError(STATUS.usage, `--${empty} is empty; give it a value, or omit it`);
  const { until = '', mfa = '', record = false, name = '', approver: approvers, maxDuration } = flags;
  const grant = { subject, sites, nodes, labels, logins, until, mfa, record, name };
  if (approvers === undefined && maxDuration === undefined) return { grant };
  if (approvers === undefined || maxDuration === undefined)
    throw new CommandError(STATUS.usage, 'access on request needs both --approver and --max-duration');
  return { grantOnRequest: { grant, approvers, maxDuration } };
}

async function editPolicy(edit: Edit, self: Command, terminal: Terminal): Promise<void> {
  const { dryRun: checkOnly = false, json = false } = self.opts<{ dryRun?: boolean; json?: boolean }>();
  const request = { grant: undefined, revoke: undefined, role: undefined, ...edit, checkOnly };
  const response = await withRegistry(adminFlags(self), ({ channel, deadlineMs }) =>
    channel.unary(AdminService.editPolicy, request, deadlineMs),
  );
  const {
    version,
    managedBy,
    access: changes,
    accessOmitted: omitted,
    accessIncomplete: incomplete,
    warnings,
  } = response;
  const lines = response.lines.filter((line) => !line.startsWith(' '));
  if (managedBy !== '' && !checkOnly) {
    const cause = `nothing was changed, because files manage the policy (owner: ${managedBy}); make this change there, and run xylem apply:`;
    throw new CommandError(STATUS.failed, [cause, ...lines].map(escapeUnprintable).join('\n'));
  }
  terminal.note(warningLines(warnings));
  if (json)
    return terminal.out(
      formatJsonOutput({ version: Number(version), lines, access: { changes, omitted, incomplete }, warnings }),
    );
  if (lines.length === 0) return terminal.out('the policy already says so\n');
  const state = response.unconfirmed === undefined ? 'now active' : 'stored';
  const result = checkOnly ? 'nothing was changed (--dry-run)' : `version ${version} of the policy is ${state}`;
  const report = [...lines, '', ...listAccessChanges({ changes, omitted, incomplete }), result];
  terminal.out(`${report.map(escapeUnprintable).join('\n')}\n`);
}

async function listEntries({ channel, deadlineMs }: Registry, json: boolean): Promise<string> {
  const { version, yaml } = await channel.unary(AdminService.getPolicy, { version: 0n }, deadlineMs);
  const outline = outlinePolicyText(yaml || 'rules: []');
  if (outline === undefined)
    throw new CommandError(STATUS.failed, 'this release cannot read the policy; see: xylem policy get');
  const entries = outline.uses
    .map(({ subject, role, rule, sharing }) => ({
      subject: formatSubject(subject),
      effect: role,
      rule: rule?.name ?? '',
      scope: rule ? describeScope(rule) : sharing ? `under ${sharing.domain}: ${sharing.ways.join() || 'self'}` : '',
    }))
    .sort((a, b) => a.subject.localeCompare(b.subject));
  if (json) return formatJsonOutput({ version: Number(version), entries });
  const rows = entries.map((entry) => Object.values(entry).map((text) => escapeUnprintable(text || '-')));
  return `${formatColumns([['WHO', 'EFFECT', 'RULE', 'SCOPE'], ...rows]).join('\n')}\n`;
}

function describeScope({ sites, targets, labels, logins, untilMs, mfaMs, requestTerms, text }: RuleOutline): string {
  return [
    `${targets.join(', ')} at ${sites.join(', ')}`,
    labels !== '' && `with ${labels}`,
    logins.length > 0 && `as ${logins.join(', ')}`,
    mfaMs !== undefined && `with a second factor within ${formatAccessDuration(mfaMs)}`,
    requestTerms !== '' && `on request ${requestTerms}`,
    untilMs !== undefined && `until ${formatExpiry(untilMs)}`,
    text !== undefined && '(and more: see xylem policy get)',
  ]
    .filter(Boolean)
    .join(' ');
}
