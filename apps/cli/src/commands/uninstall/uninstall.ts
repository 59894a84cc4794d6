import { isSea } from 'node:sea';
import { isSystemAdministrator } from '@xylem/platform';
import { Option } from 'commander';
import type { Command } from 'commander';
import { ADMINISTRATOR_REQUIRED, BOOT_SERVICES } from '@xylem/client/host/boot-services';
import { confirmOrCancel } from '@xylem/client/terminal/confirm';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { HostHooks } from '@xylem/client/host/host-hooks';
import { planOwnAccount, planOwnLogins } from './uninstall-account.ts';
import { planUninstall } from './remove-services.ts';
import type { UninstallPlan } from './remove-services.ts';

interface UninstallFlags extends JsonFlag {
  readonly dir?: string;
  readonly yes?: boolean;
  readonly purge?: boolean;
  readonly account?: 'plan' | 'remove';
}

function listLeftovers({ dataDirectories, agents, kept, unmanaged }: UninstallPlan): readonly string[] {
  return [
    ...dataDirectories.map((directory) => `${directory}, with its keys, configuration and any audit log or database`),
    ...unmanaged.map(
      (directory) => `any running process that uses ${directory}, because it is not a ${BOOT_SERVICES.kind}`,
    ),
    ...kept,
    ...agents.map(
      ({ site, name }) =>
        `the agent's identity; unless another machine has taken over its name, an administrator revokes it with: xylem machines rm ${site}/${name}`,
    ),
    ...(isSea() ? [`the program ${process.execPath}`] : []),
  ];
}

function formatSection(heading: string, lines: readonly string[]): string {
  return lines.length === 0 ? '' : `${heading}:\n${lines.map((line) => `  ${line}\n`).join('')}`;
}

async function uninstall(
  { dir, yes, json, purge }: UninstallFlags,
  terminal: Terminal,
  features: readonly HostHooks[],
): Promise<void> {
  const plan = await planUninstall(dir, features, (text) => terminal.note(text), purge);
  const steps = [...plan.accountSteps, ...plan.steps, ...plan.purgeSteps];
  const removed = steps.map(({ what }) => what);
  const kept = listLeftovers(plan);
  if (removed.length > 0) {
    const privileged = plan.steps.map(({ what }) => what);
    if (privileged.length > 0 && !isSystemAdministrator())
      throw new CommandError(STATUS.denied, `removing ${privileged.join(' and ')} requires ${ADMINISTRATOR_REQUIRED}`);
    if (yes !== true) terminal.note(`${formatSection('this removes', removed)}${formatSection('and keeps', kept)}`);
    await confirmOrCancel(purge === true ? 'uninstall, and delete this data for good?' : 'uninstall?', yes, terminal);
    // Ignore SIGHUP so that the remaining steps still run if stopping the agent closes the user's SSH session.
    process.on('SIGHUP', () => undefined);
    for (const { run } of steps) await run();
  }
  if (json === true) return terminal.out(formatJsonOutput({ removed, kept, dataDirectories: plan.dataDirectories }));
  const nothing = 'nothing to remove: found no service, background client or SSH setup that xylem installed\n';
  terminal.out(`${formatSection('removed', removed) || nothing}${formatSection('kept', kept)}`);
}

/** The part that `sudo xylem uninstall` runs as the invoking user. */
async function uninstallAccount(
  { account, purge }: UninstallFlags,
  terminal: Terminal,
  features: readonly HostHooks[],
): Promise<void> {
  const steps = purge === true ? planOwnLogins() : await planOwnAccount(features, (text) => terminal.note(text));
  if (account === 'remove') for (const { run } of steps) await run();
  terminal.out(JSON.stringify(steps.map(({ what }) => what)));
}

export function addUninstallCommand(program: Command, terminal: Terminal, features: readonly HostHooks[]): void {
  program
    .command('uninstall')
    .description(
      "remove this machine's Xylem services, DNS name helper and SSH setup; keys and data are kept unless you add --purge",
    )
    .option('--dir <directory>', 'uninstall only the service in this directory (default: all)')
    .option('--purge', "also delete the services' keys and data and, without --dir, your logins")
    .option('--yes', 'do not ask for confirmation')
    .option(...JSON_OPTION)
    .addOption(
      new Option('--account <action>', 'internal: act only on this account').choices(['plan', 'remove']).hideHelp(),
    )
    .action((flags: UninstallFlags) =>
      (flags.account === undefined ? uninstall : uninstallAccount)(flags, terminal, features),
    );
}
