import { normalizeUserName, escapeUnprintable } from '@xylem/base';
import { formatTokenCommand } from '@xylem/pki';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { hasExternalCa } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { fetchIdentities, fetchUser, fetchUsers } from '../../shared/admin/admin-lists.ts';
import { warningLines } from '../../shared/output/warnings.ts';

const IDENTITY = /^(?:leaf\/[a-z0-9-]{1,63}\/agent\/[a-z0-9-]{1,63}|proxy\/[a-z0-9-]{1,63})$/;
const REGISTRY = /^registry\/([a-z0-9-]{1,63})$/;

interface RevokeFlags {
  readonly reason: string;
  readonly force?: boolean;
}

async function listIdentities(registry: Registry, json: boolean, now: number): Promise<string> {
  const identities = await fetchIdentities(registry);
  if (json) {
    const summaries = identities.map(({ identity, generation, issuedAtMs, notAfterMs, state, detail }) => ({
      identity,
      generation: Number(generation),
      issuedAt: new Date(Number(issuedAtMs)).toISOString(),
      notAfter: new Date(Number(notAfterMs)).toISOString(),
      state,
      detail,
    }));
    return formatJsonOutput({ identities: summaries });
  }
  if (identities.length === 0) return 'no identity has joined yet; see: xylem tokens add\n';
  const rows = identities.map(({ identity, generation, notAfterMs, state, detail }) => {
    const left = Number(notAfterMs) - now;
    const end =
      left < 0 ? `expired ${formatApproximateDuration(-left)} ago` : `expires in ${formatApproximateDuration(left)}`;
    return [identity, state, String(generation), end, detail].map(escapeUnprintable);
  });
  return `${formatColumns([['IDENTITY', 'STATE', 'GENERATION', 'CERTIFICATE', ''], ...rows]).join('\n')}\n`;
}

/** Revokes an identity and returns the confirmation message. */
async function revokeIdentity(registry: Registry, identity: string, { reason, force }: RevokeFlags): Promise<string> {
  const { channel, deadlineMs } = registry;
  const user = /^user\/(.+)/.exec(identity)?.[1];
  const isUser = user !== undefined && (await fetchUser(registry, user)) !== undefined;
  const records = isUser ? [] : await fetchIdentities(registry, findSite(identity));
  const isKnown = isUser || records.some((each) => each.identity === identity) || identity.startsWith('user/admin@');
  if (force !== true && !isKnown && !(await hasExternalCa(registry))) {
    const [all, users] = await Promise.all([fetchIdentities(registry), fetchUsers(registry)]);
    const known = [...all.map((each) => each.identity), ...users.map(({ name }) => `user/${name}`)];
    const text = `cannot revoke ${identity}: no such identity${formatSuggestion(identity, known, 'xylem identities ls')}`;
    throw new CommandError(STATUS.noHost, `${text} (to revoke it anyway, add --force)`);
  }
  // Look the user up first, because administrators can revoke their own login.
  const next = identity.startsWith('user/')
    ? await describeFutureLogins(registry, identity.slice('user/'.length))
    : `to let it join again: ${formatTokenCommand(identity, records.find((each) => each.identity === identity)?.site)}`;
  const { unconfirmed, warnings } = await channel.unary(AdminService.revoke, { identity, reason }, deadlineMs);
  return `${identity} has been revoked${unconfirmed === undefined ? ' and its connections closed' : ''}; ${next}\n${warningLines(warnings)}`;
}

function findSite(identity: string): string | undefined {
  return /^leaf\/([^/]+)\//.exec(identity)?.[1];
}

/** Revokes an agent or root proxy, and removes it from the lists. */
async function removeIdentity(registry: Registry, identity: string): Promise<string> {
  const own = await fetchIdentities(registry, findSite(identity));
  const all = own.length > 0 ? own : await fetchIdentities(registry);
  const record = all.find((each) => each.identity === identity);
  if (record === undefined) {
    const suggestion = formatSuggestion(
      identity,
      all.map((each) => each.identity),
      'xylem identities ls',
    );
    throw new CommandError(STATUS.noHost, `cannot remove ${identity}: no such identity${suggestion}`);
  }
  const request = { identity, reason: record.detail || 'the identity was removed', unlist: true };
  await registry.channel.unary(AdminService.revoke, request, registry.deadlineMs);
  return `${identity} is revoked and no longer listed; to let it join again: ${formatTokenCommand(identity, record.site)}\n`;
}

async function removeRegistry({ channel, deadlineMs }: Registry, name: string): Promise<string> {
  const { removed } = await channel.unary(AdminService.removeRegistry, { name }, deadlineMs);
  if (!removed)
    throw new CommandError(
      STATUS.noHost,
      `cannot remove registry/${name}: no such registry is known; xylem doctor names those that are missing`,
    );
  return `registry/${name} is no longer expected in audit searches, unless it runs again; they omit the events that are only on its disk\nIts disk may hold the CA key and etcd's credentials. If it was stolen, remove its access to etcd, and see: xylem ca rotate\n`;
}

async function describeFutureLogins(registry: Registry, name: string): Promise<string> {
  const user = await fetchUser(registry, name);
  if (user === undefined) return `the registry has no user ${name}, so there is no account to disable`;
  const word = name.includes("'") ? `"${name}"` : name;
  return user.disabled
    ? 'the user is already disabled'
    : `their Unix accounts stay open; to block future logins: xylem users disable ${word}`;
}

/** Revoking a registry would have no effect, because a registry can issue itself a new certificate. */
function refuseRegistryRevocation(identity: string): void {
  if (!identity.startsWith('registry/')) return;
  throw new CommandError(
    STATUS.usage,
    `cannot revoke ${JSON.stringify(identity)}: a registry holds the CA key; remove its access to the store, then run xylem ca rotate`,
  );
}

/**
 * Parses an identity as it appears in certificates, without the trust domain. Throws a CommandError if it is invalid.
 */
function parseIdentityArgument(identity: string): string {
  if (IDENTITY.test(identity)) return identity;
  const user = identity.startsWith('user/') ? normalizeUserName(identity.slice('user/'.length)) : undefined;
  if (user !== undefined) return `user/${user}`;
  const remedy = 'write leaf/berlin/agent/a1, proxy/p1 or user/alice';
  throw new CommandError(STATUS.usage, `invalid identity ${JSON.stringify(identity)}; ${remedy}`);
}

export function addIdentitiesCommand(program: Command, terminal: Terminal): void {
  const identities = addCommandGroup(
    program,
    'identities',
    'list and revoke the identities of agents, root proxies and users',
  );
  withAdminOptions(identities.command('ls'))
    .description('list identities with their certificate generation, expiry and revocation status')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) =>
        listIdentities(registry, options.json === true, Date.now()),
      );
    });
  withAdminOptions(identities.command('revoke <identity>'))
    .description('revoke an identity immediately, such as leaf/berlin/agent/a1, proxy/p1 or user/alice')
    .option('--reason <text>', 'reason to show in the audit log and in listings', '')
    .option('--force', 'revoke a name that the registry does not know, for example after a restore')
    .action(async (identity: string, flags: RevokeFlags, self: Command) => {
      refuseRegistryRevocation(identity);
      const known = parseIdentityArgument(identity);
      await printFromRegistry(terminal, self, (registry) => revokeIdentity(registry, known, flags));
    });
  withAdminOptions(identities.command('rm <identity...>'))
    .description(
      'revoke agents or root proxies, and remove them from the lists and from xylem doctor; or forget registry/NAME',
    )
    .option(...JSON_OPTION)
    .action(async (texts: readonly string[], { json }: JsonFlag, self: Command) => {
      const all = texts.map((text) => (REGISTRY.test(text) ? text : parseIdentityArgument(text)));
      await printFromRegistry(terminal, self, async (registry) => {
        for (const identity of all) {
          const name = REGISTRY.exec(identity)?.[1];
          const message = await (name === undefined
            ? removeIdentity(registry, identity)
            : removeRegistry(registry, name));
          if (json !== true) terminal.out(message);
        }
        return json === true ? formatJsonOutput(all.length > 1 ? { identities: all } : { identity: all[0] }) : '';
      });
    });
}
