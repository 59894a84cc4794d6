/** Login-related hooks that run before and after every command. */
import type { Command } from 'commander';
import { errorMessage, escapeUnprintable, onUnconfirmedChange } from '@xylem/base';
import { connectToBackground, sendControlRequest } from '@xylem/client/background/control';
import {
  currentProfile,
  nameProfileInRemedies,
  namesProfile,
  selectProfile,
  standardDirectory,
  selectLogin,
} from '@xylem/client/profiles/profiles';
import { CommandError } from '@xylem/client/terminal/exit';
import { clearProgress } from '@xylem/client/terminal/progress';
import { warnOnce } from '@xylem/client/terminal/warn-once';
import type { CliFeature } from '@xylem/client/feature';
import { connectionFlags } from '@xylem/client/options/common';
import { updateStandardDirectory } from '../shared/login/standard-directory.ts';
import { offerLogin } from '../commands/login/login-offer.ts';
import { describeChangedDeployment } from './deployment-notice.ts';
import { markUnconfirmed } from './partial-option.ts';
import { delegatedLoginError, findDelegatedLogin } from '@xylem/client/profiles/delegated-login';

const RELOAD_TIMEOUT_MS = 5_000;
/** The commands that store, serve or remove the user's own logins. */
const PROFILE_COMMANDS = ['xylem login', 'xylem up', 'xylem down', 'profiles rm', 'profiles use'];

/** Adds the hooks. Returns a function that adds the selected profile to the commands suggested in a failure message. */
export function addLoginHooks(
  program: Command,
  features: readonly CliFeature[],
  note: (text: string) => void,
): (message: string) => string {
  let running: Command | undefined;
  onUnconfirmedChange((warning) => {
    clearProgress();
    warnOnce(escapeUnprintable(warning));
    markUnconfirmed(running);
  });
  program.hook('preAction', async (_, command) => {
    running = command;
    assertAllowedIfDelegated(command);
    await refreshCopy();
    program.setOptionValue('currentAtStart', unlessInvalid(currentProfile));
    // A restore works on this machine's files, whichever profile is current.
    if (command.name() === 'restore' && command.getOptionValue('online') !== true) return undefined;
    const deployment = await describeChangedDeployment(command);
    if (deployment !== undefined) note(deployment);
    const [use] = features.flatMap(({ loginUse }) => loginUse?.(command) ?? []);
    const isUnattended = (): boolean => features.some((feature) => feature.isUnattended?.(command));
    return offerLogin(command, use ?? (command.name() === 'connect' ? 'connects' : undefined), note, isUnattended);
  });
  program.hook('postAction', async (_, command) => {
    await refreshCopy();
    const path = `${command.parent?.name()} ${command.name()}`;
    const changesLogins = ['xylem login', 'xylem logout', 'profiles rm', 'profiles use'].includes(path);
    if (changesLogins && command.getOptionValue('printToken') !== true) await reloadBackgroundClient();
  });
  return (message) => {
    const profile = unlessInvalid(() => running && selectProfile(connectionFlags(running)));
    const directory =
      profile?.directory ?? unlessInvalid(() => running && selectLogin(connectionFlags(running)).identityDir);
    return directory === undefined ? message : nameProfileInRemedies(message, directory);
  };
}

function assertAllowedIfDelegated(command: Command): void {
  const path = `${command.parent?.name()} ${command.name()}`;
  // Under a delegated login, refuse to log out of a named profile. The logout would end the delegated login rather than
  // the profile's login, and still report success.
  const logsOutProfile = command.name() === 'logout' && namesProfile(connectionFlags(command));
  const delegated = PROFILE_COMMANDS.includes(path) || logsOutProfile ? findDelegatedLogin() : undefined;
  if (delegated !== undefined) throw delegatedLoginError(delegated, `run ${path}`);
}

/**
 * Updates the login's copy in the standard directory. A failure is only a warning, because commands read the profile
 * itself.
 */
function refreshCopy(): Promise<void> {
  return updateStandardDirectory().catch((error: unknown) =>
    warnOnce(`cannot update the login in ${standardDirectory()}: ${errorMessage(error)}`),
  );
}

/** Makes a running background client reload the profiles before the user's next command. */
async function reloadBackgroundClient(): Promise<void> {
  const socket = await connectToBackground();
  if (typeof socket !== 'string') await sendControlRequest(socket, { kind: 'status' }, RELOAD_TIMEOUT_MS);
}

/** Returns undefined if the login selection is invalid. Commands that need a login report that error themselves. */
function unlessInvalid<Value>(select: () => Value): Value | undefined {
  try {
    return select();
  } catch (error) {
    if (error instanceof CommandError) return undefined;
    throw error;
  }
}
