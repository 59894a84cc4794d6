/**
 * Profiles: one saved login for each deployment, and the rules that select one for a command.
 *
 *     ~/.config/xylem/                    the standard directory: the default profile, or a copy of another's login
 *     ~/.config/xylem/profiles/NAME/      another profile, with the same layout
 *     ~/.config/xylem/profiles/.default/  the default profile, while the standard directory holds such a copy
 *     ~/.config/xylem/current-profile     the name of the current profile, unless it is the default one
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { foldCase, isName } from '@xylem/base';
import { writeCertificateFile } from '@xylem/pki';
import { expandHome } from '@xylem/platform/home';
import { userConfigDirectory } from '@xylem/platform';
import { variable } from '../terminal/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { shellCommand } from '../terminal/quoting.ts';
import { readInputFile } from '../terminal/text-file.ts';
import { clientFile, isSamePath, peekSettings } from './client-file.ts';
import {
  delegatedLoginError,
  findDelegatedLogin,
  holdsDelegatedLogin,
  shareRootCertificate,
} from './delegated-login.ts';

export const DEFAULT_PROFILE = 'default';
/** `xylem-NAME` must fit in a DNS label. */
export const MAX_PROFILE_NAME = 57;

export interface Profile {
  readonly name: string;
  /** A login can move the default profile, so a running command must not cache this value. */
  readonly directory: string;
  /** The DNS suffix of the profile's nodes, without a leading dot. */
  readonly suffix: string;
}

export interface ProfileFlags {
  readonly profile?: string;
  readonly config?: string;
  readonly identityDir?: string;
  readonly root?: readonly string[];
  /**
   * True if the command line comes from another program's configuration. The command then ignores the current profile.
   */
  readonly isSaved?: boolean;
  /** The profile that was current when the command started. A command that connects several times must keep it. */
  readonly currentAtStart?: Profile | undefined;
}

/** Where a command finds its settings and credentials. Paths are absolute, and need not exist. */
export interface LoginSelection {
  readonly profile: Profile | undefined;
  readonly identityDir: string;
  readonly file: string;
  /** Whether `file` came from `--config` or XYLEM_CONFIG. */
  readonly isFileGiven: boolean;
  /** What the user selected explicitly, through a flag, an environment variable or the configuration file. */
  readonly named: 'profile' | 'directory' | 'nothing';
  /** Whether the user passed the standard directory, which is an alias for a profile that may be stored elsewhere. */
  readonly namesStandardDirectory?: boolean;
}

/** Returns `$XDG_CONFIG_HOME/xylem`, or else this system's default, such as `~/.config/xylem`. */
export function configDirectory(): string {
  const base = variable('XDG_CONFIG_HOME');
  return base === undefined ? userConfigDirectory() : join(expandHome(base), 'xylem');
}

export function standardDirectory(): string {
  return resolve(configDirectory());
}

export function movedDefaultDirectory(): string {
  return join(standardDirectory(), 'profiles', '.default');
}

export function isDefaultMoved(): boolean {
  return existsSync(movedDefaultDirectory());
}

/** Returns the profile whose login is copied into the standard directory, if any. */
export function findCopiedProfile(): Profile | undefined {
  if (!isDefaultMoved()) return undefined;
  // Only the end of the path counts, because a container may mount the directory elsewhere.
  const { identityDir = '' } = peekSettings(clientFile(standardDirectory()));
  const [, name = ''] = /[\\/]xylem[\\/]profiles[\\/]([^\\/]+)$/.exec(identityDir) ?? [];
  return isProfileName(name) && name !== DEFAULT_PROFILE ? profileNamed(name) : undefined;
}

/**
 * Returns the stable path for referring to a profile in other programs' configuration, even if the default profile
 * moves.
 */
export function permanentDirectory({ name, directory }: Profile): string {
  return name === DEFAULT_PROFILE ? standardDirectory() : directory;
}

function isProfileName(name: string): boolean {
  return isName(name) && name.length <= MAX_PROFILE_NAME;
}

/** Returns the profile with this name, which need not exist. Throws a CommandError if the name is invalid. */
export function profileNamed(text: string, source = 'profile name'): Profile {
  const [name, base] = [foldCase(text.trim()), standardDirectory()];
  if (name === DEFAULT_PROFILE) {
    const moved = movedDefaultDirectory();
    return {
      name,
      get directory() {
        return existsSync(moved) ? moved : base;
      },
      suffix: 'xylem.internal',
    };
  }
  if (isProfileName(name)) return { name, directory: join(base, 'profiles', name), suffix: `xylem-${name}.internal` };
  const remedy = `use up to ${MAX_PROFILE_NAME} characters of a-z, 0-9 and -`;
  throw new CommandError(STATUS.usage, `invalid ${source} ${JSON.stringify(text)}; ${remedy}`);
}

export function profileExists({ directory }: Profile): boolean {
  return existsSync(clientFile(directory));
}

/** Like `listProfiles`, but includes removed profiles, and the default one even before the first login. */
export function listProfileDirectories(): readonly Profile[] {
  let names: readonly string[] = [];
  try {
    names = readdirSync(join(configDirectory(), 'profiles')).toSorted();
  } catch {
    // The directory does not exist until a second profile is added.
  }
  const others = names.filter((name) => isProfileName(name) && name !== DEFAULT_PROFILE);
  return [DEFAULT_PROFILE, ...others].map((name) => profileNamed(name));
}

/** Returns the profiles, logged in or not: first the default one, then the others by name. */
export function listProfiles(): readonly Profile[] {
  return listProfileDirectories().filter(profileExists);
}

export function profileAt(directory: string): Profile | undefined {
  return listProfileDirectories().find((profile) => isSamePath(profile.directory, directory));
}

export function missingProfileError({ name }: Profile): CommandError {
  const names = listProfiles().map((profile) => profile.name);
  const choice =
    names.length === 0 ? '' : `choose one of ${names.join(', ')} with --profile or xylem profiles use, or `;
  const login = `xylem login --profile ${name} --root HOST:7200`;
  return new CommandError(STATUS.usage, `there is no profile ${JSON.stringify(name)}; ${choice}add it: ${login}`);
}

function currentProfileFile(): string {
  return join(configDirectory(), 'current-profile');
}

/** Returns the profile that `xylem profiles use` or a login chose last. It may have been removed since. */
export function currentProfile(): Profile {
  const file = currentProfileFile();
  const name = existsSync(file) ? readInputFile(file).trim() : DEFAULT_PROFILE;
  if (isProfileName(name)) return profileNamed(name);
  throw new CommandError(STATUS.usage, `${file} does not contain a profile name; run: xylem profiles use NAME`);
}

export function setCurrentProfile({ name }: Profile): void {
  if (name === DEFAULT_PROFILE) rmSync(currentProfileFile(), { force: true });
  else writeCertificateFile(currentProfileFile(), `${name}\n`);
}

/** Reports whether `--profile` or XYLEM_PROFILE is set. */
export function namesProfile({ profile }: ProfileFlags): boolean {
  return (profile ?? variable('XYLEM_PROFILE')) !== undefined;
}

/** Returns the profile that a command uses, which need not exist, or undefined if its login is outside any profile. */
export function selectProfile(flags: ProfileFlags): Profile | undefined {
  return selectLogin(flags).profile;
}

/**
 * Selects the login that a command uses. A delegated login in the environment takes precedence: it replaces a login to
 * the same deployment that a profile or a saved command line selects. Throws a CommandError if flags or variables
 * conflict, or select a login that the delegated login cannot replace.
 */
export function selectLogin(flags: ProfileFlags): LoginSelection {
  const [requested, delegated] = [findRequestedLogin(flags), findDelegatedLogin()];
  if (delegated === undefined || isSamePath(requested.identityDir, delegated.directory)) return requested;
  const mayStandIn = requested.named !== 'directory' || flags.isSaved === true;
  if (mayStandIn && shareRootCertificate(requested.identityDir, delegated.directory))
    return findRequestedLogin({ identityDir: delegated.directory });
  throw delegatedLoginError(delegated, `use the login in ${requested.identityDir}`);
}

/**
 * Applies the precedence in docs/reference/client.md, without substituting a delegated login. Use it only to find a
 * login's other files. For credentials, use `selectLogin`.
 */
export function findRequestedLogin(flags: ProfileFlags): LoginSelection {
  const hasPathFlag = (flags.config ?? flags.identityDir) !== undefined;
  if (flags.profile !== undefined) {
    if (!hasPathFlag) return selectionOf(profileNamed(flags.profile, '--profile'), 'profile', undefined);
    const other = flags.config === undefined ? '--identity-dir' : '--config';
    throw new CommandError(STATUS.usage, `--profile and ${other} both select a login; use only one of them`);
  }
  const saved = flags.isSaved === true ? findSavedProfile(flags) : undefined;
  if (saved !== undefined) return selectionOf(saved, 'profile', undefined);
  const file = flags.config === '-' ? '-' : toAbsolute(flags.config ?? variable('XYLEM_CONFIG'));
  const settings = file === undefined ? undefined : peekSettings(file);
  const root = flags.root ?? settings?.root;
  const given = toAbsolute(flags.identityDir ?? variable('XYLEM_IDENTITY_DIR') ?? settings?.identityDir);
  const identityDir = given === undefined ? undefined : locateLogin(given, flags, root);
  const name = hasPathFlag || flags.isSaved === true ? undefined : variable('XYLEM_PROFILE');
  const named = name === undefined ? undefined : profileNamed(name, 'XYLEM_PROFILE');
  if (named !== undefined) {
    if (identityDir === undefined || isSamePath(identityDir, named.directory))
      return selectionOf(named, 'profile', file);
    const other = variable('XYLEM_IDENTITY_DIR') === undefined ? 'XYLEM_CONFIG' : 'XYLEM_IDENTITY_DIR';
    throw new CommandError(STATUS.usage, `XYLEM_PROFILE and ${other} select different logins; unset one of them`);
  }
  if (given !== undefined && identityDir !== undefined) {
    const [profile, isFileGiven] = [profileAt(identityDir), file !== undefined];
    const own = profile === undefined ? settingsFileFor(identityDir, flags) : clientFile(profile.directory);
    const namesStandardDirectory = isSamePath(given, standardDirectory());
    return { profile, identityDir, file: file ?? own, isFileGiven, named: 'directory', namesStandardDirectory };
  }
  if (flags.isSaved === true) return selectionOf(profileNamed(DEFAULT_PROFILE), 'nothing', file);
  const current = flags.currentAtStart ?? currentProfile();
  const addressed = root && [current, ...listProfiles()].find((profile) => hasAddress(profile, root));
  return selectionOf(addressed ?? current, 'nothing', file);
}

/** If a saved command line refers to a profile's client.yaml, returns that profile. */
function findSavedProfile({ config, identityDir }: ProfileFlags): Profile | undefined {
  const file = toAbsolute(config);
  if (file === undefined) return undefined;
  return listProfileDirectories().find((profile) => {
    const directory = permanentDirectory(profile);
    return file === clientFile(directory) && (toAbsolute(identityDir) ?? directory) === directory;
  });
}

/**
 * Resolves a user-supplied directory to the directory that stores its login. The standard directory normally resolves
 * to the profile that is copied into it. It resolves to the default profile for a saved command line, or if `root`
 * matches only the default profile.
 */
function locateLogin(directory: string, { isSaved }: ProfileFlags, root: readonly string[] = []): string {
  const defaultProfile = profileNamed(DEFAULT_PROFILE);
  if (directory === movedDefaultDirectory()) return defaultProfile.directory;
  if (!isDefaultMoved() || !isSamePath(directory, standardDirectory())) return directory;
  const copied = findCopiedProfile();
  const isDefaultAddress = hasAddress(defaultProfile, root) && (copied === undefined || !hasAddress(copied, root));
  return isSaved === true || isDefaultAddress ? defaultProfile.directory : (copied?.directory ?? directory);
}

/** Reports whether a profile connects to any of these addresses. */
export function hasAddress({ directory }: Profile, root: readonly string[]): boolean {
  return peekSettings(clientFile(directory)).root.some((address) => root.includes(address));
}

function toAbsolute(path: string | undefined): string | undefined {
  return path === undefined || path === '' ? undefined : resolve(expandHome(path));
}

function selectionOf(profile: Profile, named: LoginSelection['named'], given: string | undefined): LoginSelection {
  const file = given ?? clientFile(profile.directory);
  const identityDir = toAbsolute(peekSettings(file).identityDir) ?? profile.directory;
  return { profile, identityDir, file, isFileGiven: given !== undefined, named };
}

/**
 * Returns the client.yaml for a directory outside any profile. The standard directory's file is preferred, unless it
 * belongs to another deployment.
 */
function settingsFileFor(directory: string, flags: ProfileFlags): string {
  const [own, shared] = [clientFile(directory), clientFile(locateLogin(standardDirectory(), flags))];
  if (!existsSync(own)) return shared;
  const { pin } = peekSettings(shared);
  return existsSync(shared) && (pin === undefined || pin === peekSettings(own).pin) ? shared : own;
}

/** Returns what a command without options selects, or undefined if it would fail. */
export function findImplicitLogin(): LoginSelection | undefined {
  try {
    return selectLogin({});
  } catch (error) {
    if (error instanceof CommandError) return undefined;
    throw error;
  }
}

/**
 * Returns the command line that applies a subcommand to the login in `directory`, for use in a remedy: `xylem login`,
 * or `xylem login --profile staging`. It also works in another terminal, where XYLEM_PROFILE may be unset.
 */
export function commandFor(directory: string, subcommand: string): string {
  const [profile, implicit] = [profileAt(directory), findImplicitLogin()];
  const isImplicit = implicit !== undefined && isSamePath(implicit.identityDir, directory);
  if (isImplicit && implicit.named !== 'profile') return `xylem ${subcommand}`;
  if (profile !== undefined) return `xylem ${subcommand} --profile ${profile.name}`;
  return `xylem ${subcommand} --identity-dir ${shellCommand([directory])}`;
}

/** Matches a suggested command that uses a login but has no option that selects one. */
const SUGGESTED_COMMAND =
  /(?<=(?:[:;]|run|with|try|see|check) )xylem (login|whoami|doctor|ls|kubeconfig|mfa (?:add|verify)|access [a-z]+|site (?:un)?pin)\b(?![^;\n]* --(?:profile|identity-dir|root)\b)/g;

/**
 * Adds `--profile` to the commands suggested in a message. Many messages come from servers, which cannot know the
 * profile.
 */
export function nameProfileInRemedies(message: string, directory: string): string {
  // Do not suggest `xylem login` for a delegated login, because that would store a full login in its place.
  if (profileAt(directory) === undefined)
    return message.replace('log in again: xylem login', (remedy) =>
      holdsDelegatedLogin(directory)
        ? 'the user who delegated this login can create another with xylem delegate'
        : remedy,
    );
  return message.replaceAll(SUGGESTED_COMMAND, (_, subcommand: string) => commandFor(directory, subcommand));
}
