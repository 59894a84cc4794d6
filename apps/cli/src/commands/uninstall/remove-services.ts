/** Plans the steps that undo the changes that Xylem has made outside its own directories. */
import { realpathSync } from 'node:fs';
import { resolve } from 'node:path';
import { BOOT_SERVICES } from '@xylem/client/host/boot-services';
import { findServiceDirectories, isAgentDirectory, readAgentConfig } from '@xylem/client/host/installations';
import type { HostHooks, RemovedService, UninstallStep } from '@xylem/client/host/host-hooks';
import { nameServerAccounts } from '@xylem/client/host/server-unit';
import { hasUnitWithTwoAccounts } from '@xylem/client/host/systemd';
import type { Note } from '@xylem/client/terminal/terminal';
import { planOwnAccount, planOwnLogins, planSudoAccount } from './uninstall-account.ts';
import { isPurgeable, planPurge } from './purge-plan.ts';

export interface UninstallPlan {
  /** The steps in the user's account, which need no privileges. */
  readonly accountSteps: readonly UninstallStep[];
  readonly steps: readonly UninstallStep[];
  /** The deletion of data and logins, which follows the other steps. */
  readonly purgeSteps: readonly UninstallStep[];
  /** The data directories that are preserved, with symbolic links resolved. */
  readonly dataDirectories: readonly string[];
  /** The agents whose identities stay valid until an administrator removes them. */
  readonly agents: readonly { readonly site: string; readonly name: string }[];
  /** Descriptions of what the uninstallation leaves in place, such as system accounts and logins. */
  readonly kept: readonly string[];
  /** Directories of services that do not start at boot, whose processes the user must stop. */
  readonly unmanaged: readonly string[];
}

/**
 * Plans the removal of the service in `given`. If `given` is undefined, includes every service on this machine, even if
 * its directory has been deleted.
 */
export async function planUninstall(
  given: string | undefined,
  features: readonly HostHooks[],
  note: Note,
  purges = false,
): Promise<UninstallPlan> {
  const hooks = features.flatMap(({ uninstall }) => uninstall ?? []);
  const existing = findServiceDirectories(given);
  const findLeftovers = (): readonly string[] => hooks.flatMap(({ findServices }) => findServices?.() ?? []);
  const directories =
    given === undefined
      ? [...new Set([...existing, ...BOOT_SERVICES.listDirectories(), ...findLeftovers()])]
      : [resolve(given)];
  const services: RemovedService[] = [];
  for (const directory of directories) {
    // An invalid configuration must not prevent the uninstallation.
    const config = isAgentDirectory(directory) ? await readAgentConfig(directory).catch(() => undefined) : undefined;
    services.push({ directory, config });
  }
  const parts = hooks.map(({ plan }) => plan(services, given === undefined, note));
  const steps = parts.flatMap((part) => part.steps);
  // Services stop last, because this command may be running in a session that passes through one of them.
  for (const directory of directories.filter((each) => BOOT_SERVICES.has(each)))
    steps.push({ what: `the service ${BOOT_SERVICES.name(directory)}`, run: () => BOOT_SERVICES.remove(directory) });
  const logins = given === undefined ? [...(await planSudoAccount('logins', note)), ...planOwnLogins()] : [];
  const remaining = existing.filter((directory) => !purges || !isPurgeable(directory));
  const purged = services.filter(({ directory }) => existing.includes(directory) && !remaining.includes(directory));
  for (const directory of purges ? remaining : [])
    note(`warning: ${directory} is outside Xylem's state directory and may hold other files; delete it yourself\n`);
  return {
    purgeSteps: purges ? [...(await Promise.all(purged.map(planPurge))), ...logins] : [],
    accountSteps:
      given === undefined ? [...(await planSudoAccount('setup', note)), ...(await planOwnAccount(features, note))] : [],
    steps,
    dataDirectories: remaining.map((directory) => realpathSync(directory)),
    agents: services.flatMap(({ config }) => (config === undefined ? [] : { site: config.leaf, name: config.agent })),
    kept: [
      ...parts.flatMap(({ kept = [] }) => kept),
      ...directories
        .filter(hasUnitWithTwoAccounts)
        .map(nameServerAccounts)
        .map(
          ({ registry, proxy }) =>
            `the accounts ${registry} and ${proxy}, which ${purges ? 'may own files elsewhere' : "own the server's data"}`,
        ),
      ...(purges ? [] : logins).map(({ what }) => `${what}; to end a login, run: xylem logout`),
    ],
    unmanaged: remaining.filter((directory) => !BOOT_SERVICES.has(directory)),
  };
}
