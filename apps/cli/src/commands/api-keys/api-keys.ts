import { escapeUnprintable } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { WorkloadService } from '@xylem/wire/admin';
import type { workload } from '@xylem/wire/admin';
import type { Command } from 'commander';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { formatRootFlags, readSeconds } from '../../shared/admin/workload-options.ts';

interface KeyFlags extends JsonFlag {
  readonly ttl: string;
  readonly grace: string;
}

const TTL_OPTION = ['--ttl <lifetime>', 'lifetime of the new key, at most 366d', '90d'] as const;

export function addApiKeysCommand(program: Command, terminal: Terminal): void {
  const keys = addCommandGroup(program, 'api-keys', 'manage the API keys of service accounts');
  withAdminOptions(keys.command('add <account>'))
    .description('create an API key for a service account and print it to standard output')
    .option(...TTL_OPTION)
    .option('--json', 'print as JSON, including the key')
    .action((account: string, { ttl, json }: KeyFlags, self: Command) => {
      const request = { account, ttlSeconds: readSeconds('--ttl', ttl) };
      return printFromRegistry(terminal, self, async ({ channel, deadlineMs }) =>
        formatNewKey(await channel.unary(WorkloadService.addApiKey, request, deadlineMs), undefined, json, terminal),
      );
    });
  withAdminOptions(keys.command('ls [account]'))
    .description('list API keys, with their expiry and last use')
    .option(...JSON_OPTION)
    .action((account: string | undefined, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const listed = await channel.unary(WorkloadService.listApiKeys, { account: account ?? '' }, deadlineMs);
        const described = listed.keys.map(describeKey);
        return json === true ? formatJsonOutput({ keys: described }) : formatKeyTable(described);
      }),
    );
  withAdminOptions(keys.command('rotate <id>'))
    .description('print a new API key to standard output, and make the old one expire after a grace period')
    .option(...TTL_OPTION)
    .option('--grace <duration>', 'how long the old key keeps working', '24h')
    .option('--json', 'print as JSON, including the key')
    .action((id: string, { ttl, grace, json }: KeyFlags, self: Command) => {
      const lifetimes = { ttlSeconds: readSeconds('--ttl', ttl), graceSeconds: readSeconds('--grace', grace, 0) };
      const prefix = readKeyId(id);
      return printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const request = { id: await expandKeyId({ channel, deadlineMs }, prefix), ...lifetimes };
        const { added, previous } = await channel.unary(WorkloadService.rotateApiKey, request, deadlineMs);
        return formatNewKey(added, previous, json, terminal);
      });
    });
  withAdminOptions(keys.command('rm <id>'))
    .description("revoke an API key, and end its service account's logins and published ports")
    .option(...JSON_OPTION)
    .action((text: string, { json }: JsonFlag, self: Command) => {
      const prefix = readKeyId(text);
      return printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const id = await expandKeyId({ channel, deadlineMs }, prefix);
        const { revoked } = await channel.unary(WorkloadService.revokeApiKey, { id }, deadlineMs);
        if (!revoked) throw new CommandError(STATUS.noHost, `API key ${id} not found; see: xylem api-keys ls`);
        return json === true
          ? formatJsonOutput({ id, revoked })
          : `API key ${id} revoked; its account's logins are revoked, and its published ports are removed\n`;
      });
    });
}

/** Validates a key's ID, or a prefix of it. The error does not quote the text, which may be the secret key itself. */
function readKeyId(text: string): string {
  if (/^[0-9a-f]{4,12}$/i.test(text)) return text.toLowerCase();
  throw new CommandError(
    STATUS.usage,
    'invalid API key ID; use the 12 hex digits that xylem api-keys ls shows, not the key',
  );
}

async function expandKeyId({ channel, deadlineMs }: Registry, prefix: string): Promise<string> {
  if (prefix.length === 12) return prefix;
  const { keys } = await channel.unary(WorkloadService.listApiKeys, { account: '' }, deadlineMs);
  const known = keys.map(({ id }) => id);
  return expandIdPrefix(prefix, known, 'API key', 'xylem api-keys ls');
}

function describeKey({ id, account, createdBy, createdAtMs, expiresAtMs, lastUsedAtMs }: workload.ApiKey) {
  const toTime = (ms: bigint): string => new Date(Number(ms)).toISOString();
  return {
    id,
    account,
    createdBy,
    createdAt: toTime(createdAtMs),
    expiresAt: toTime(expiresAtMs),
    expired: expiresAtMs <= Date.now(),
    lastUsedAt: lastUsedAtMs === 0n ? null : toTime(lastUsedAtMs),
  };
}

/** Returns the standard output for a new key, and writes instructions to standard error. */
function formatNewKey(
  added: workload.AddApiKeyResponse | undefined,
  previous: workload.ApiKey | undefined,
  json: boolean | undefined,
  terminal: Terminal,
): string {
  if (added?.key === undefined) throw new CommandError(STATUS.protocol, 'the registry returned no API key');
  const [key, old] = [describeKey(added.key), previous && describeKey(previous)];
  if (json === true) return formatJsonOutput({ ...key, key: added.secret, previous: old });
  terminal.note(
    `${escapeUnprintable(`API key ${key.id} of ${key.account}`)} expires at ${key.expiresAt} and is shown only once; log in with:\n` +
      `  xylem login ${formatRootFlags(added.root)} --api-key-file FILE\n` +
      (old === undefined ? '' : `the old key ${escapeUnprintable(old.id)} stops working at ${old.expiresAt}\n`),
  );
  return `${escapeUnprintable(added.secret)}\n`;
}

function formatKeyTable(keys: readonly ReturnType<typeof describeKey>[]): string {
  if (keys.length === 0) return 'no API keys; create one: xylem api-keys add ACCOUNT\n';
  const toMinute = (time: string): string => `${time.slice(0, 16)}Z`;
  const rows = keys.map(({ id, account, expiresAt, expired, lastUsedAt, createdBy }) =>
    [
      id,
      account,
      expired ? 'expired' : toMinute(expiresAt),
      lastUsedAt === null ? 'never' : toMinute(lastUsedAt),
      createdBy,
    ].map(escapeUnprintable),
  );
  return `${formatColumns([['ID', 'ACCOUNT', 'EXPIRES', 'LAST USED', 'CREATED BY'], ...rows]).join('\n')}\n`;
}
