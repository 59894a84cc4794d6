/** `xylem machines approve` and `deny`, and the list of the devices that they decide on. */
import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { AdminService, admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import { describeDeviceNotes } from '@xylem/status/problems';
import { fetchDevices } from '../../shared/admin/admin-lists.ts';

interface DeviceApprovalFlags extends JsonFlag {
  readonly all?: boolean;
  readonly returning?: boolean;
  readonly replace?: boolean;
  readonly yes?: boolean;
}

const ID_PREFIX = /^(?:proxy-)?[0-9a-f]{4,11}$/;

export function deviceJson({ requestedAtMs, returning, ...device }: admin.Device): object {
  return {
    ...device,
    requestedAt: new Date(Number(requestedAtMs)).toISOString(),
    returning: returning === undefined ? null : { ...returning, awayMs: Number(returning.awayMs) },
  };
}

export function formatDeviceTable(devices: readonly admin.Device[]): string {
  const rows = devices.map((device) => {
    const { id, state, leaf, agent, address, token, requestedAtMs } = device;
    const age = formatApproximateDuration(Math.max(0, Date.now() - Number(requestedAtMs)));
    return [id, state, leaf || '-', agent, address, token || '-', age, describeDeviceNotes(device)].map(
      escapeUnprintable,
    );
  });
  return `${formatColumns([['DEVICE', 'STATE', 'SITE', 'AGENT', 'ADDRESS', 'TOKEN', 'AGE', 'NOTES'], ...rows]).join('\n')}\n`;
}

function describeDecision(
  { leaf, agent, shared, nameTaken, returning }: admin.Device,
  decision: admin.DeviceDecision,
): string {
  if (decision === admin.DeviceDecision.DEVICE_DECISION_DENY)
    return returning?.superseded === undefined ? 'denied' : 'denied; unattended return is off for that name';
  if (decision === admin.DeviceDecision.DEVICE_DECISION_REMOVE) return 'removed from the list';
  const cut = returning?.superseded === undefined ? '' : ', and any other holder of that name is disconnected';
  if (returning !== undefined)
    return `approved; it returns as ${leaf === '' ? `root proxy ${agent}` : `machine ${leaf}/${agent}`}${cut}`;
  const name = shared ? `agent ${agent} of site ${leaf}` : `site ${leaf}`;
  // Approval does not reserve the name. If two approved devices share a host name, the first to join gets the name.
  if (!nameTaken) return `approved; it joins as ${name}, with a suffix if another device takes that name first`;
  return decision === admin.DeviceDecision.DEVICE_DECISION_REPLACE
    ? `approved; it takes over ${name}, and the machine that had that name is revoked`
    : `approved; ${name} is taken, so the device gets that name with a suffix`;
}

/** Returns the known ID that starts with `prefix`. Throws a CommandError if there is none, or more than one. */
export function expandDeviceIdPrefix(prefix: string, known: readonly string[]): string {
  return expandIdPrefix(prefix, known, 'device', 'xylem machines ls');
}

/** Expands every prefix before the first decision, so that a wrong prefix changes nothing. */
async function expandIds(registry: Registry, ids: readonly string[]): Promise<readonly string[]> {
  if (!ids.some((id) => ID_PREFIX.test(id))) return ids;
  const known = (await fetchDevices(registry, false)).map(({ id }) => id);
  return ids.map((id) => (ID_PREFIX.test(id) ? expandDeviceIdPrefix(id, known) : id));
}

/** Returns why `--all` skips a device, or undefined. Bulk approval by a script must not readmit old keys. */
function explainSkip({ id, reflashed, returning }: admin.Device): string | undefined {
  if (reflashed) return `re-flashed device ${id}; approve it by ID, with --replace to give it its site back`;
  if (returning?.keyCopied === true) return `device ${id}, whose key may have been copied; approve the right one by ID`;
  if (returning?.superseded !== undefined) return `device ${id}, which has an earlier key; approve it by ID`;
  return undefined;
}

/** Lists the waiting devices, either the new or the returning ones, and returns their IDs once the user confirms. */
async function confirmPendingDevices(command: Command, terminal: Terminal): Promise<readonly string[]> {
  const all = await withRegistry(adminFlags(command), (registry) => fetchDevices(registry, true));
  const { yes, json, returning: isReturning = false } = command.opts<DeviceApprovalFlags>();
  if (all.length === 0 && json !== true) terminal.out('no devices are waiting for approval\n');
  const pending = all.filter(({ returning }) => (returning !== undefined) === isReturning);
  if (pending.length < all.length) {
    const [others, flags] = isReturning ? ['new', '--all'] : ['returning', '--all --returning'];
    terminal.note(`xylem: skipping ${others} devices (${all.length - pending.length}); approve them with ${flags}\n`);
  }
  for (const why of pending.flatMap((device) => explainSkip(device) ?? []))
    terminal.note(`xylem: skipping ${escapeUnprintable(why)}\n`);
  const devices = pending.filter((device) => explainSkip(device) === undefined);
  if (devices.length === 0) return [];
  if (yes !== true) terminal.note(formatDeviceTable(devices));
  await confirmOrCancel(`approve ${devices.length} ${devices.length === 1 ? 'device' : 'devices'}?`, yes, terminal);
  return devices.map(({ id }) => id);
}

/** Prints the decisions that were made, even if a later one fails. */
export async function decide(
  ids: readonly string[],
  decision: admin.DeviceDecision,
  command: Command,
  terminal: Terminal,
): Promise<void> {
  const isJson = command.opts<JsonFlag>().json === true;
  const decided: object[] = [];
  try {
    await withRegistry(adminFlags(command), async (registry) => {
      const { channel, deadlineMs } = registry;
      for (const id of await expandIds(registry, ids)) {
        const { device } = await channel.unary(AdminService.decideDevice, { id, decision }, deadlineMs);
        if (device === undefined) continue;
        decided.push(deviceJson(device));
        if (!isJson) terminal.out(`${escapeUnprintable(`device ${id} ${describeDecision(device, decision)}`)}\n`);
      }
    });
  } finally {
    if (isJson && (decided.length > 0 || ids.length === 0)) terminal.out(formatJsonOutput({ devices: decided }));
  }
}

/** Registers `approve` and `deny` under `parent`. */
export function addDecisionCommands(parent: Command, terminal: Terminal): void {
  withAdminOptions(parent.command('approve [device...]'))
    .description('let waiting devices join; give each ID, or a unique prefix of at least 4 characters')
    .option(
      '--all',
      'approve every new device that is waiting, except re-flashed devices, whose hardware has joined before',
    )
    .option('--returning', 'with --all, approve the machines that return after a long absence instead of new devices')
    .option('--yes', 'with --all, do not ask for confirmation')
    .option(
      '--replace',
      'if the site that the device asked for is taken, revoke the machine there and give the site to the device',
    )
    .option(...JSON_OPTION)
    .action(
      async (given: readonly string[], { all = false, replace, returning }: DeviceApprovalFlags, self: Command) => {
        if (all === given.length > 0)
          throw new CommandError(
            STATUS.usage,
            'select the devices either by ID or with --all; see: xylem machines ls --pending',
          );
        if (returning === true && !all)
          throw new CommandError(
            STATUS.usage,
            '--returning needs --all; to approve single machines, give only their IDs',
          );
        if (all && replace === true)
          throw new CommandError(
            STATUS.usage,
            '--replace revokes machines, so it cannot be used with --all; give the device IDs',
          );
        const ids = all ? await confirmPendingDevices(self, terminal) : given;
        const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_REPLACE } = admin.DeviceDecision;
        await decide(ids, replace === true ? DEVICE_DECISION_REPLACE : DEVICE_DECISION_APPROVE, self, terminal);
      },
    );
  withAdminOptions(parent.command('deny <device...>'))
    .description('refuse waiting devices; give each ID, or a unique prefix of at least 4 characters')
    .option(...JSON_OPTION)
    .action(async (ids: readonly string[], _: unknown, self: Command) => {
      await decide(ids, admin.DeviceDecision.DEVICE_DECISION_DENY, self, terminal);
    });
}
