/** Decides where a login is stored, so that it never replaces the login to another deployment by accident. */
import { existsSync } from 'node:fs';
import { formatCaPin } from '@xylem/api';
import { formatHostPort } from '@xylem/net';
import { clientFile, copyClientFile, peekSettings, writeClientFile } from '@xylem/client/profiles/client-file';
import type { RememberedLogin } from '@xylem/client/profiles/client-file';
import {
  chooseUnusedProfile,
  deleteDeploymentFiles,
  readDeploymentPins,
  recordDeployment,
} from '@xylem/client/profiles/deployment';
import { DEFAULT_PROFILE, findImplicitLogin, hasAddress } from '@xylem/client/profiles/profiles';
import { listProfileDirectories, listProfiles, profileExists } from '@xylem/client/profiles/profiles';
import { setCurrentProfile, standardDirectory } from '@xylem/client/profiles/profiles';
import type { LoginSelection, Profile } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { hasExternalCredentials, placeInStandardDirectory } from '../../shared/login/standard-directory.ts';
import { isDeployment } from './login-trust.ts';
import type { TrustedDeployment } from './login-trust.ts';

export interface LoginDestination {
  readonly directory: string;
  readonly profile: Profile | undefined;
  /** The CA pins that are already recorded for this deployment in the directory. */
  readonly knownPins: readonly string[];
  /** Whether the directory belonged to another deployment. */
  readonly replaces: boolean;
}

/** Chooses the directory for a login. Rejects with a CommandError if the named profile is another deployment's. */
export async function chooseDestination(
  selected: LoginSelection,
  deployment: TrustedDeployment,
  { replace, user }: { readonly replace?: boolean; readonly user?: string },
): Promise<LoginDestination> {
  if (selected.named === 'nothing' && replace !== true) {
    const profile =
      (await findProfile(selected, deployment, user)) ?? chooseUnusedProfile(deployment.addresses[0]?.host ?? '');
    return { directory: profile.directory, profile, knownPins: readDeploymentPins(profile.directory), replaces: false };
  }
  const { profile } = selected;
  const directory = profile?.directory ?? selected.identityDir;
  const pins = readDeploymentPins(directory);
  if (pins.length === 0 || (await isDeployment(pins, deployment)))
    return { directory, profile, knownPins: pins, replaces: false };
  if (profile === undefined || selected.named === 'directory' || replace === true)
    return { directory, profile, knownPins: [], replaces: true };
  const belongs = profileExists(profile) ? 'belongs' : 'was removed, but belonged';
  throw new CommandError(
    STATUS.usage,
    `profile ${profile.name} ${belongs} to a deployment with another CA (${pins[0]}); choose another name with --profile, ` +
      "or add --replace to let the profile's host names and SSH configuration reach this deployment instead",
  );
}

/**
 * Returns the destination with its current directory, or undefined if a concurrent login to another deployment has
 * taken the profile.
 */
export function confirmDestination(
  destination: LoginDestination,
  { trust }: TrustedDeployment,
): LoginDestination | undefined {
  const { profile, knownPins, replaces } = destination;
  if (profile === undefined) return destination;
  const [pins, own] = [readDeploymentPins(profile.directory), [formatCaPin(trust), ...knownPins]];
  const isFree = replaces || pins.length === 0 || pins.some((pin) => own.includes(pin));
  return isFree ? { ...destination, directory: profile.directory } : undefined;
}

/** Returns the profile that best matches the deployment. A user can have several, such as one for each account. */
async function findProfile(
  selected: LoginSelection,
  deployment: TrustedDeployment,
  user: string | undefined,
): Promise<Profile | undefined> {
  const preferences: readonly ((profile: Profile) => boolean)[] = [
    profileExists,
    (profile) => hasAddress(profile, deployment.addresses.map(formatHostPort)),
    ({ directory }) => user !== undefined && peekSettings(clientFile(directory)).user === user,
    ({ name }) => name === selected.profile?.name,
  ];
  const rank = (profile: Profile): number => preferences.reduce((sum, holds) => 2 * sum + Number(holds(profile)), 0);
  for (const profile of listProfileDirectories().toSorted((a, b) => rank(b) - rank(a))) {
    if (await isDeployment(readDeploymentPins(profile.directory), deployment)) return profile;
  }
  return undefined;
}

/** Saves the settings of a successful login, and returns lines that tell the user what happened to their profiles. */
export function saveLogin(selected: LoginSelection, destination: LoginDestination, login: RememberedLogin): string {
  const { directory, profile, knownPins, replaces } = destination;
  const before = listProfiles();
  if (replaces) deleteDeploymentFiles(directory);
  // A new profile inherits the settings, such as `transport`, with which this login succeeded.
  const origin = selected.named === 'nothing' && !selected.isFileGiven ? selected.profile : undefined;
  if (origin !== undefined && profileExists(origin) && !existsSync(clientFile(directory)))
    copyClientFile(origin.directory, directory, directory);
  writeClientFile(directory, login);
  recordDeployment(directory, knownPins);
  if (selected.isFileGiven && !existsSync(selected.file)) writeClientFile(directory, login, selected.file);
  const replaced = replaces
    ? `replaced the login to a deployment with another CA in ${directory}; add its kubectl contexts and saved forwards again\n`
    : '';
  return profile === undefined ? replaced : replaced + activateProfile(selected, profile, before, login.root);
}

/** Passing the default directory does not select a profile, because that directory can hold any profile's login. */
function isUnnamed({ named, namesStandardDirectory }: LoginSelection): boolean {
  return named === 'nothing' || namesStandardDirectory === true;
}

/**
 * Moves the login to the standard directory, unless the user selected a profile explicitly. Returns the login's
 * directory.
 */
export function exposeLogin(
  selected: LoginSelection,
  { profile, directory }: LoginDestination,
  note: (text: string) => void,
): string {
  if (profile === undefined || !isUnnamed(selected)) return directory;
  if (hasExternalCredentials()) {
    note(
      `warning: ${standardDirectory()} was left unchanged, because it contains certificates that xylem login did not create\n`,
    );
    return directory;
  }
  placeInStandardDirectory(profile);
  return standardDirectory();
}

/** Makes the profile current unless the user selected a login, so that the next command reaches the same deployment. */
function activateProfile(
  selected: LoginSelection,
  profile: Profile,
  before: readonly Profile[],
  root: readonly string[],
): string {
  const { name } = profile;
  const wasCurrent = findImplicitLogin()?.profile?.name === name;
  const switches = (isUnnamed(selected) && !selected.isFileGiven) || before.length === 0;
  if (switches) setCurrentProfile(profile);
  if (before.some((each) => each.name === name)) return switches && !wasCurrent ? `switched to profile ${name}\n` : '';
  if (before.length === 0 && name === DEFAULT_PROFILE) return '';
  if (!switches) return `added profile ${name}; to make it the current one, run: xylem profiles use ${name}\n`;
  const added = `added profile ${name} and switched to it; see: xylem profiles ls\n`;
  const other = before.find((each) => hasAddress(each, root))?.name;
  if (other === undefined) return added;
  return `${added}profile ${other} has the same address but another CA; if this deployment replaces it, repeat the login with --profile ${other} --replace\n`;
}
