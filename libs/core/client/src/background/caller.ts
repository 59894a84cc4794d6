/**
 * Lets a command leave the settings and the login to the background client, which has already loaded them. Loading them
 * takes longer than Node.js needs to start.
 */
import { VERSION } from '@xylem/service/version';
import { DELEGATED_VARIABLE } from '../profiles/delegated-login.ts';
import { currentProfile } from '../profiles/profiles.ts';
import { serviceEnvironment, variable } from '../terminal/config.ts';

const PROFILE_FLAG = /^(?:--profile[= ](\S+))?$/;
/** The variables that neither change Xylem's settings nor select a login outside the profiles. */
const HARMLESS_VARIABLES: ReadonlySet<string> = new Set(['XYLEM_PROFILE', 'XYLEM_NO_RESIDENT']);
const ROUTE_VARIABLE = /^(?:XYLEM_TRANSPORT|(?:https?|all|no)_proxy)$/i;

/**
 * Reports whether a command takes all of its settings from a profile.
 *
 * @param flags The words before the command's name.
 */
export function usesOnlyProfile(flags: readonly string[], env: NodeJS.ProcessEnv): boolean {
  const isSetting = (name: string): boolean =>
    name === DELEGATED_VARIABLE || (name.startsWith('XYLEM_') && !HARMLESS_VARIABLES.has(name));
  return PROFILE_FLAG.test(flags.join(' ')) && !Object.keys(env).some(isSetting);
}

/** Returns what two processes must have in common, besides a profile, to reach a root proxy in the same way. */
export function describeEnvironment(): string {
  const route = Object.entries(serviceEnvironment()).filter(([name]) => ROUTE_VARIABLE.test(name));
  return JSON.stringify([VERSION, ...route.map((entry) => entry.join('=')).toSorted()]);
}

/** Returns undefined unless `usesOnlyProfile` holds. Throws like `currentProfile`. */
export function describeCaller(flags: readonly string[]): { profile: string; environment: string } | undefined {
  if (!usesOnlyProfile(flags, serviceEnvironment())) return undefined;
  const profile = PROFILE_FLAG.exec(flags.join(' '))?.[1] ?? variable('XYLEM_PROFILE') ?? currentProfile().name;
  return { profile, environment: describeEnvironment() };
}
