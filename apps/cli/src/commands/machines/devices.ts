import { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import type { Registry } from '@xylem/client/admin/admin-client';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { fetchDevices } from '../../shared/admin/admin-lists.ts';
import { deviceJson, formatDeviceTable, decide, addDecisionCommands } from './approve.ts';

interface DeviceListFlags {
  readonly pending?: boolean;
  readonly json?: boolean;
}

async function listDevices(registry: Registry, flags: DeviceListFlags): Promise<string> {
  const pendingOnly = flags.pending === true;
  const devices = await fetchDevices(registry, pendingOnly);
  if (flags.json === true) return formatJsonOutput({ devices: devices.map(deviceJson) });
  if (devices.length === 0)
    return pendingOnly ? 'no devices are waiting for approval\n' : 'no devices have used a fleet token\n';
  return formatDeviceTable(devices);
}

export function addDevicesCommand(program: Command, terminal: Terminal): void {
  const devices = addCommandGroup(
    program,
    'devices',
    'list and approve devices that join with a fleet token or return after a long absence',
  );
  withAdminOptions(devices.command('ls'))
    .description('list the devices that have presented a fleet token, or that return after a long absence')
    .option('--pending', 'list only the devices that are waiting for approval')
    .option('--json', 'print as JSON')
    .action(async (flags: DeviceListFlags, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => listDevices(registry, flags));
    });
  addDecisionCommands(devices, terminal);
  withAdminOptions(devices.command('rm <device...>'))
    .description(
      'remove devices that have not joined, or were revoked, from the list; a device that is still waiting will ask again and reappear',
    )
    .option(...JSON_OPTION)
    .action(async (ids: readonly string[], _: unknown, self: Command) => {
      await decide(ids, admin.DeviceDecision.DEVICE_DECISION_REMOVE, self, terminal);
    });
}
