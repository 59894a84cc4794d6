import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { addCommandGroup, adminFlags, append, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { fetchTokens } from '../../shared/admin/admin-lists.ts';
import { addFleetToken, fleetTokenRequest, formatTokenUses } from './fleet-tokens.ts';
import type { FleetTokenFlags } from './fleet-tokens.ts';
import { warnOfJoinLabels } from '../../shared/admin/preview.ts';
import { tokenRequest, addToken, roleName } from '../../shared/admin/add-token.ts';

/** Returns the output of `xylem tokens ls`, which lists the unused single-use tokens and all fleet tokens. */
async function listTokens(registry: Registry, json: boolean, now: number): Promise<string> {
  const tokens = await fetchTokens(registry);
  if (json) {
    const rows = tokens.map((token) => ({ ...describeToken(token), expiresAt: tokenExpiry(token).toISOString() }));
    return formatJsonOutput({ tokens: rows });
  }
  if (tokens.length === 0) return 'no unused join tokens\n';
  const hasLabels = tokens.some(({ labels }) => labels !== undefined);
  const hasFleet = tokens.some(({ fleet, unattendedReturn }) => fleet !== undefined || unattendedReturn === true);
  const rows = tokens.map((token) => {
    const { fingerprint, role, leaf, name, createdBy, sources } = describeToken(token);
    const end = formatApproximateDuration(Math.max(0, tokenExpiry(token).getTime() - now));
    return [
      fingerprint,
      role,
      leaf || '-',
      name || 'any',
      ...(hasFleet ? [formatTokenUses(token)] : []),
      end,
      sources.join(' ') || 'any',
      createdBy,
      ...(hasLabels ? [token.labels?.pairs.join(',') ?? '-'] : []),
    ].map(escapeUnprintable);
  });
  const headings = [
    'TOKEN',
    'ROLE',
    'SITE',
    'NAME',
    ...(hasFleet ? ['USES'] : []),
    'EXPIRES IN',
    'FROM',
    'CREATED BY',
    ...(hasLabels ? ['LABELS'] : []),
  ];
  return `${formatColumns([headings, ...rows]).join('\n')}\n`;
}

async function removeToken({ channel, deadlineMs }: Registry, text: string): Promise<string> {
  const known = /^[0-9a-f]{4,7}$/.test(text) ? await fetchTokens({ channel, deadlineMs }) : undefined;
  const fingerprints = known?.map((token) => token.fingerprint);
  const fingerprint =
    fingerprints === undefined ? text : expandIdPrefix(text, fingerprints, 'token', 'xylem tokens ls');
  const { removed } = await channel.unary(AdminService.removeToken, { fingerprint }, deadlineMs);
  if (removed) return `token ${escapeUnprintable(fingerprint)} revoked\n`;
  throw new CommandError(STATUS.noHost, `token ${escapeUnprintable(fingerprint)} not found; see: xylem tokens ls`);
}

function describeToken(token: admin.Token) {
  const { fingerprint, role, leaf, name, createdBy, sourceRanges, labels, fleet, unattendedReturn } = token;
  return {
    fingerprint,
    role: roleName(role),
    leaf,
    name,
    createdBy,
    sources: sourceRanges?.ranges ?? [],
    labels: parseLabels(labels?.pairs ?? []),
    uses: 0,
    maxUses: 1,
    ...fleet,
    unattendedReturn,
  };
}

function tokenExpiry({ expiresAtMs }: admin.Token): Date {
  return new Date(Number(expiresAtMs));
}

const DEFAULT_TOKEN_TTL = '10m';
const DEFAULT_FLEET_TOKEN_TTL = '24h';

/** Registers `xylem tokens` and returns it. */
export function addTokensCommand(program: Command, terminal: Terminal): Command {
  const tokens = addCommandGroup(program, 'tokens', 'manage join tokens');
  withAdminOptions(tokens.command('add'))
    .description('create a join token, or with --uses a fleet token for many devices, and print it to standard output')
    .option(
      '--leaf <name>',
      'site that the agent joins, or to which the root proxy is bound; for a fleet token, the name may contain {hostname} or {id}, and defaults to device-{hostname}',
    )
    .option('--role <role>', 'role to join as: agent or proxy', 'agent')
    .option(
      '--name <name>',
      'restrict the token to the agent or root proxy of this name; required to replace an active identity',
    )
    .option(
      '--ttl <lifetime>',
      'token lifetime, such as 10m or 2h; a fleet token lasts 24h by default and at most 366d; a single-use token lasts at most 24h',
      DEFAULT_TOKEN_TTL,
    )
    .option('--source <cidr>', 'accept the token only from this IP address or network (repeatable)', append)
    .option('--label <key=value>', 'give the site this label, which the policy trusts (repeatable)', append)
    .option(
      '--unattended-return',
      'let the machine reconnect without approval after its disk is rolled back, for example to a snapshot',
    )
    .option('--uses <count>', 'create a fleet token, with which this many devices can join, each as its own site')
    .option('--require-approval', 'with --uses, make each device wait for xylem machines approve')
    .option('--ephemeral [duration]', 'with --uses, remove a device after it has been offline this long (default: 10m)')
    .option('--shared', 'with --uses, let all devices join the one site that --site names')
    .option('--json', 'print as JSON, including the token')
    .action(async (options: TokenFlags, self: Command) => {
      const { json, ...rest } = options;
      const ttl = self.getOptionValueSource('ttl') === 'default' ? DEFAULT_FLEET_TOKEN_TTL : rest.ttl;
      const request = fleetTokenRequest({ ...rest, ttl }) ?? tokenRequest(rest);
      const added = await withRegistry(adminFlags(self), async (registry) => {
        const made = await ('maxUses' in request ? addFleetToken(registry, request) : addToken(registry, request));
        if (rest.role === 'agent' && (rest.uses === undefined || rest.shared === true))
          await warnOfJoinLabels(registry, request.leaf, formatLabels(parseLabels(rest.label ?? [])), terminal);
        return made;
      });
      const { token, fingerprint, expiresAtMs, explanation } = added;
      if (json === true) {
        const expiresAt = new Date(expiresAtMs).toISOString();
        return terminal.out(formatJsonOutput({ token, fingerprint, expiresAt }));
      }
      terminal.out(`${token}\n`);
      terminal.note(explanation);
    });
  withAdminOptions(tokens.command('ls'))
    .description('list unused join tokens, and fleet tokens with their uses')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => listTokens(registry, options.json === true, Date.now()));
    });
  withAdminOptions(tokens.command('rm <token>'))
    .description('revoke a join token by its fingerprint')
    .action(async (fingerprint: string, _: unknown, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => removeToken(registry, fingerprint));
    });
  return tokens;
}

interface TokenFlags extends FleetTokenFlags {
  readonly json?: boolean;
}
