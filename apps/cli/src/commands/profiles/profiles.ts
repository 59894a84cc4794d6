import { rmSync } from 'node:fs';
import { escapeUnprintable } from '@xylem/base';
import { hasIdentity, KeyFileError, readIdentityMetadata } from '@xylem/pki';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import type { Command } from 'commander';
import { clientFile, peekSettings } from '@xylem/client/profiles/client-file';
import { deleteDeploymentFiles, readDeploymentPins, recordDeployment } from '@xylem/client/profiles/deployment';
import { DEFAULT_PROFILE, findImplicitLogin, listProfiles, missingProfileError } from '@xylem/client/profiles/profiles';
import { profileExists, profileNamed, setCurrentProfile } from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { formatJsonOutput, JSON_OPTION } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addCommandGroup } from '@xylem/client/options/common';
import { listRefusedProfiles } from '../../shared/login/refused-profiles.ts';
import {
  changeProfiles,
  hasExternalCredentials,
  placeInStandardDirectory,
} from '../../shared/login/standard-directory.ts';
import { logOutUser } from '../../shared/login/log-out.ts';

interface ProfileSummary extends Profile {
  readonly current: boolean;
  readonly root: readonly string[];
  readonly pin: string | null;
  readonly user: string | null;
  readonly state: 'logged-in' | 'expired' | 'logged-out' | 'unreadable';
  readonly expiresAt: string | null;
}

const EXAMPLES = `
Examples:
  xylem login --profile staging --root HOST --pin sha256:...   add a profile
  xylem --profile staging ssh web.berlin                       use it for one command
  xylem profiles use staging                                   make it the current one`;

export function addProfilesCommand(program: Command, terminal: Terminal): void {
  const profiles = addCommandGroup(program, 'profiles', 'list, select and remove your logins to several deployments');
  profiles.addHelpText('after', EXAMPLES);
  profiles
    .command('ls')
    .description('list your profiles; * marks the one that commands use')
    .option(...JSON_OPTION)
    .action(async ({ json }: JsonFlag) => {
      const summaries = listProfiles().map(summarize);
      if (json === true) return terminal.out(formatJsonOutput({ profiles: summaries }));
      // Scripts and shell prompts must not wait for the network.
      terminal.out(formatProfiles(summaries, terminal.rows === undefined ? [] : await listRefusedProfiles()));
    });
  profiles
    .command('use <profile>')
    .description(
      'make a profile the current one; saved kubectl contexts and SSH configuration keep using the profile that they were created for',
    )
    .action((name: string) => useProfile(requireProfile(name), terminal));
  profiles
    .command('rm <profile>')
    .description('log out of a profile and delete its settings')
    .action((name: string, _: unknown, self: Command) => {
      const profile = requireProfile(name);
      // The logout must use this profile's transport.
      self.setOptionValue('profile', profile.name);
      return removeProfile(profile, terminal);
    });
}

function requireProfile(name: string): Profile {
  const profile = profileNamed(name);
  if (!profileExists(profile)) throw missingProfileError(profile);
  return profile;
}

function summarize(profile: Profile): ProfileSummary {
  const { root, user = null } = peekSettings(clientFile(profile.directory));
  const current = findImplicitLogin()?.profile?.name === profile.name;
  const saved = { ...profile, current, root, pin: readDeploymentPins(profile.directory)[0] ?? null, user };
  try {
    const facts = readIdentityMetadata(profile.directory);
    if (facts === undefined) return { ...saved, state: 'logged-out', expiresAt: null };
    return {
      ...saved,
      user: facts.identity.replace(/^(?:user|delegate)\/([^/]+).*/, '$1'),
      state: facts.notAfterMs > Date.now() ? 'logged-in' : 'expired',
      expiresAt: new Date(facts.notAfterMs).toISOString(),
    };
  } catch (error) {
    if (!(error instanceof KeyFileError)) throw error;
    return { ...saved, state: 'unreadable', expiresAt: null };
  }
}

function formatProfiles(summaries: readonly ProfileSummary[], refused: readonly string[]): string {
  if (summaries.length === 0) return 'you have no profiles; add one: xylem login --root HOST:7200\n';
  const rows = summaries.map(({ current, name, root, user, state, expiresAt, suffix }) => {
    const login =
      state === 'logged-in' && expiresAt !== null
        ? `${formatApproximateDuration(Date.parse(expiresAt) - Date.now())} left`
        : state.replace('-', ' ');
    return [
      `${current ? '*' : ' '} ${name}`,
      root.join(', ') || '-',
      user ?? '-',
      refused.includes(name) ? 'refused' : login,
      suffix,
    ].map(escapeUnprintable);
  });
  return `${formatColumns([['  PROFILE', 'ROOT', 'USER', 'LOGIN', 'DNS SUFFIX'], ...rows]).join('\n')}\n`;
}

async function useProfile(profile: Profile, terminal: Terminal): Promise<void> {
  await changeProfiles(() => {
    setCurrentProfile(profile);
    if (profile.name === DEFAULT_PROFILE && !hasExternalCredentials()) placeInStandardDirectory(profile);
  });
  terminal.out(`switched to profile ${profile.name}\n`);
  if (findImplicitLogin()?.profile?.name === profile.name) return;
  terminal.note('warning: XYLEM_PROFILE, XYLEM_IDENTITY_DIR or XYLEM_CONFIG selects another login in this shell\n');
}

/**
 * Deletes only the files that Xylem stored for the profile. If it was current, no other profile takes its place, because
 * the next command would then reach a deployment that the user did not choose.
 */
async function removeProfile({ name, directory }: Profile, terminal: Terminal): Promise<void> {
  recordDeployment(directory);
  try {
    if (hasIdentity(directory)) await logOutUser(directory);
  } finally {
    // A logout deletes the keys even if the deployment is unreachable.
    if (!hasIdentity(directory)) {
      deleteDeploymentFiles(directory);
      rmSync(clientFile(directory), { force: true });
      const needsChoice = listProfiles().length > 0 && findImplicitLogin()?.profile?.name === name;
      terminal.out(`removed profile ${name}${needsChoice ? '; choose another: xylem profiles use NAME' : ''}\n`);
    }
  }
}
