/** `xylem machines ls --devices` and `forget`, and `xylem devices`, a hidden spelling of the commands for devices. */
import { admin } from '@xylem/wire/admin';
import type { Command } from 'commander';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { fetchDevices } from '../../shared/admin/admin-lists.ts';
import { deviceJson, formatDeviceTable, decide, addDecisionCommands } from './approve.ts';

interface DeviceListFlags {
  readonly pending?: boolean;
  readonly json?: boolean;
}

export function listDevices(command: Command, terminal: Terminal): Promise<void> {
  const { pending: pendingOnly = false, json } = command.opts<DeviceListFlags>();
  return printFromRegistry(terminal, command, async (registry) => {
    const devices = await fetchDevices(registry, pendingOnly);
    if (json === true) return formatJsonOutput({ devices: devices.map(deviceJson) });
    if (devices.length > 0) return formatDeviceTable(devices);
    return pendingOnly ? 'no devices are waiting for approval\n' : 'no devices have used a fleet token\n';
  });
}

export function addDevicesCommands(devices: Command, terminal: Terminal): void {
  withAdminOptions(devices.command('ls'))
    .description('list the devices that have presented a fleet token, or that return after a long absence')
    .option('--pending', 'list only the devices that are waiting for approval')
    .option('--json', 'print as JSON')
    .action((_: unknown, self: Command) => listDevices(self, terminal));
  addDecisionCommands(devices, terminal);
  addForgetCommand(devices, 'rm', terminal);
}

export function addForgetCommand(parent: Command, name: string, terminal: Terminal): void {
  withAdminOptions(parent.command(`${name} <device...>`))
    .description(
      'remove revoked devices, or those not yet joined, from the list; a device that is still waiting will ask again and reappear',
    )
    .option(...JSON_OPTION)
    .action(async (ids: readonly string[], _: unknown, self: Command) => {
      await decide(ids, admin.DeviceDecision.DEVICE_DECISION_REMOVE, self, terminal);
    });
}
