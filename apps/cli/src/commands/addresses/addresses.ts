import { escapeUnprintable } from '@xylem/base';
import { addCommandGroup, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import { checkAddressPath } from '@xylem/client/terminal/address-paths';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { ROOT_PORT, normalizeAddress } from '@xylem/client/terminal/normalize-input';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { formatColumns } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { Command } from 'commander';
import {
  explainMachine,
  fetchAddressUsage,
  findDependents,
  findLagging,
  formatMachines,
  nameMachine,
  portOf,
  refuseIfNeeded,
} from '../../shared/admin/address-usage.ts';
import type { AddressUsage } from '../../shared/admin/address-usage.ts';
import { fetchIssuerUsers, refuseIfIssuer } from '../../shared/admin/issuer-usage.ts';

export function addAddressesCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'addresses', 'manage the addresses that machines use to reach the server');
  withAdminOptions(group.command('ls'))
    .description('list the addresses, and the machines that still use an old address')
    .option(...JSON_OPTION)
    .action(({ json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async (registry) => formatUsage(await fetchAddressUsage(registry), json)),
    );
  withAdminOptions(group.command('add <address>'))
    .description("tell machines a new address before the server moves there; the port defaults to the server's port")
    .option(...JSON_OPTION)
    .action((text: string, { json }: JsonFlag, self: Command) =>
      printFromRegistry(terminal, self, async ({ channel, deadlineMs }) => {
        const address = readAddress(text, await channel.unary(AdminService.getAddresses, {}, deadlineMs));
        if (/^(?:0\.0\.0\.0|\[::\]):/.test(address))
          throw new CommandError(
            STATUS.usage,
            `machines cannot connect to ${address}; give the server's name or IP address`,
          );
        await channel.unary(AdminService.addAddress, { address, isEarlier: false }, deadlineMs);
        if (json === true) return formatJsonOutput({ address });
        return `announced ${address}; before you move, check that every machine has learned it: xylem addresses ls\n`;
      }),
    );
  withAdminOptions(group.command('rm <address>'))
    .description('stop announcing an address, unless a machine or an app still needs it')
    .option('--force', 'remove the address even if machines or apps still need it')
    .option(...JSON_OPTION)
    .action((text: string, { json, force }: JsonFlag & { readonly force?: boolean }, self: Command) =>
      printFromRegistry(terminal, self, async (registry) => {
        const usage = await fetchAddressUsage(registry);
        const address = readAddress(text, usage);
        if (![...usage.current, ...usage.earlier].includes(address))
          throw new CommandError(STATUS.noHost, `${escapeUnprintable(address)} is not listed; see: xylem addresses ls`);
        if (force !== true && address !== usage.root) {
          refuseIfNeeded(address, findDependents(usage, address), usage);
          const apps = (await fetchIssuerUsers(registry)).filter((app) => app.address === address.toLowerCase());
          refuseIfIssuer(address, apps);
        }
        const { removed } = await registry.channel.unary(AdminService.removeAddress, { address }, registry.deadlineMs);
        return json === true ? formatJsonOutput({ address, removed }) : `${address} is no longer announced\n`;
      }),
    );
}

function readAddress(text: string, { root }: Pick<AddressUsage, 'root'>): string {
  checkAddressPath('the address', text, 'refuse');
  return normalizeAddress(text, portOf(root) || ROOT_PORT);
}

function formatUsage(usage: AddressUsage, isJson = false): string {
  const { root, current, earlier } = usage;
  const addresses = [...current, ...earlier].map((address) => ({
    address,
    state: address === root ? 'current' : current.includes(address) ? 'announced' : 'earlier',
    machines: findDependents(usage, address).map(nameMachine),
  }));
  const lagging = findLagging(usage);
  if (isJson) {
    const explained = lagging.map((agent) => ({ machine: nameMachine(agent), detail: explainMachine(agent, current) }));
    return formatJsonOutput({ addresses, lagging: explained });
  }
  if (addresses.length === 0) return "no address is announced; set root in the registry's configuration\n";
  const rows = addresses.map(({ address, state, machines }) => [
    escapeUnprintable(address),
    state,
    `${machines.length}`,
  ]);
  const table = `${formatColumns([['ADDRESS', 'STATE', 'MACHINES'], ...rows]).join('\n')}\n`;
  if (lagging.length > 0) return `${table}\nmachines that have not followed:\n${formatMachines(lagging, current)}`;
  return addresses.length === 1 ? table : `${table}\nevery machine has followed\n`;
}
