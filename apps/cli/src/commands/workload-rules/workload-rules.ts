import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { WorkloadService } from '@xylem/wire/admin';
import type { workload } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { addCommandGroup, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { formatRootFlags, readSeconds } from '../../shared/admin/workload-options.ts';
import { warnIfManaged } from '../../shared/admin/preview.ts';
import { warnOfJoinLabels } from '../../shared/admin/preview.ts';
import { warningLines } from '../../shared/output/warnings.ts';

interface RuleFlags extends JsonFlag {
  readonly issuer: string;
  readonly audience?: string;
  readonly claim?: readonly string[];
  readonly serviceAccount?: string;
  readonly ttl?: string;
  readonly leaf?: string;
  readonly label?: readonly string[];
  readonly jwksFile?: string;
  readonly caFile?: string;
  readonly replace?: boolean;
}

export function addWorkloadRulesCommand(program: Command, terminal: Terminal): void {
  const rules = addCommandGroup(
    program,
    'workload-rules',
    'let CI jobs and pods log in or join with their OIDC ID tokens',
  );
  withAdminOptions(rules.command('add <name>'))
    .description('let workloads with a matching ID token log in as a service account or join a site')
    .requiredOption('--issuer <url>', "the token's issuer (iss), such as https://token.actions.githubusercontent.com")
    .option('--audience <name>', "the token's audience (aud) (default: the host name of the root cluster)")
    .option(
      '--claim <name=value>',
      'require a claim; * matches any text; repeat a name to allow several values',
      append,
    )
    .option('--service-account <name>', 'service account that a matching workload logs in as')
    .option('--ttl <lifetime>', 'lifetime of a login (default: 1h)')
    .option('--leaf <name>', 'site that a matching workload joins as an agent')
    .option('--label <key=value>', 'trusted label for the site (repeatable)', append)
    .option('--jwks-file <file>', "the issuer's public keys, if registries cannot fetch them; never refreshed")
    .option('--ca-file <file>', "additional CA certificates to trust when fetching the issuer's keys")
    .option('--replace', 'replace a rule of the same name')
    .option(...JSON_OPTION)
    .action((name: string, flags: RuleFlags, self: Command) => {
      const request = { rule: buildRule(name, flags), replace: flags.replace ?? false };
      return printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const response = await channel.unary(WorkloadService.putWorkloadRule, request, deadlineMs);
        const { rule = request.rule, root, warnings } = response;
        terminal.note(warningLines(warnings));
        await warnOfJoinLabels({ channel, deadlineMs }, rule.leaf, rule.labels, terminal);
        if (flags.json === true)
          return formatJsonOutput({ ...describeRule(rule), root: root?.address, pin: root?.pin });
        const command = `xylem ${rule.leaf === '' ? 'login' : 'join'} ${formatRootFlags(root)} --id-token-file FILE`;
        const saved = `workload rule ${rule.name} saved; with an ID token for the audience ${rule.audience}, run:`;
        return `${escapeUnprintable(saved)}\n  ${command}\n`;
      });
    });
  withAdminOptions(rules.command('ls'))
    .description('list workload rules')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const listed = await channel.unary(WorkloadService.listWorkloadRules, {}, deadlineMs);
        return json === true
          ? formatJsonOutput({ rules: listed.rules.map(describeRule) })
          : formatRuleTable(listed.rules);
      }),
    );
  withAdminOptions(rules.command('rm <name>'))
    .description("remove a workload rule, and end its service account's logins and published ports")
    .option(...JSON_OPTION)
    .action((name: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        await warnIfManaged({ channel, deadlineMs }, { kind: 'WorkloadRule', name }, terminal);
        const { removed } = await channel.unary(WorkloadService.removeWorkloadRule, { name }, deadlineMs);
        const subject = `workload rule ${escapeUnprintable(name)}`;
        if (!removed) throw new CommandError(STATUS.noHost, `${subject} not found; see: xylem workload-rules ls`);
        if (json === true) return formatJsonOutput({ name, removed });
        return `${subject} removed; any logins and published ports of its service account are revoked, and its agents cannot renew their certificates\n`;
      }),
    );
}

function buildRule(name: string, flags: RuleFlags): workload.WorkloadRule {
  return {
    name,
    issuer: flags.issuer,
    audience: flags.audience ?? '',
    claims: readClaims(flags.claim ?? []),
    account: flags.serviceAccount ?? '',
    ttlSeconds: flags.ttl === undefined ? 0 : readSeconds('--ttl', flags.ttl),
    leaf: flags.leaf ?? '',
    labels: [...(flags.label ?? [])],
    jwks: readNonEmptyFile(flags.jwksFile),
    ca: readNonEmptyFile(flags.caFile),
  };
}

/** Reads an optional file. An empty one is an error, because the registry would treat it as an omitted option. */
function readNonEmptyFile(path: string | undefined): string {
  const text = path === undefined ? '' : readInputFile(path);
  if (path !== undefined && text.trim() === '') throw new CommandError(STATUS.usage, `${path} is empty`);
  return text;
}

function readClaims(pairs: readonly string[]): workload.ClaimRequirement[] {
  const claims = new Map<string, string[]>();
  for (const pair of pairs) {
    const [, claim, pattern] = /^([^=]+)=(.+)$/s.exec(pair) ?? [];
    if (claim === undefined || pattern === undefined)
      throw new CommandError(
        STATUS.usage,
        `invalid --claim ${JSON.stringify(pair)}; write name=value, such as repository=acme/app`,
      );
    claims.set(claim, [...(claims.get(claim) ?? []), pattern]);
  }
  return [...claims].map(([claim, patterns]) => ({ claim, patterns }));
}

function describeRule({
  name,
  issuer,
  audience,
  claims,
  account,
  ttlSeconds,
  leaf,
  labels,
  jwks,
}: workload.WorkloadRule): object {
  return {
    name,
    issuer,
    audience,
    claims: Object.fromEntries(claims.map(({ claim, patterns }) => [claim, patterns])),
    keys: jwks === '' ? 'fetched' : 'pasted',
    ...(leaf === '' ? { serviceAccount: account, ttlSeconds } : { site: leaf, labels }),
  };
}

function formatRuleTable(rules: readonly workload.WorkloadRule[]): string {
  if (rules.length === 0) return 'no workload rules; create one: xylem workload-rules add --help\n';
  const rows = rules.map(({ name, issuer, audience, claims, account, leaf, labels }) => {
    const grant = leaf === '' ? `service account ${account}` : `site ${leaf} ${labels.join(',')}`.trimEnd();
    const required = claims.map(({ claim, patterns }) => `${claim}=${patterns.join('|')}`).join(' ');
    return [name, grant, issuer, audience, required].map(escapeUnprintable);
  });
  return `${formatColumns([['NAME', 'GRANTS', 'ISSUER', 'AUDIENCE', 'CLAIMS'], ...rows]).join('\n')}\n`;
}
