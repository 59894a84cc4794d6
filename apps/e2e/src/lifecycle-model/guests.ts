/** Guests are the users whose access a test withdraws. No restore or rollback may let them in again. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { eventually } from '@xylem/testkit/eventually';
import type { Computer } from './computer.ts';
import { NODE_PORT } from './services.ts';

/** The arguments of `xylem login`, without the user. */
type Login = readonly string[];

export function grantRule(name: string): string[] {
  return ['policy', 'grant', name, '--site', '*', '--node', '*', '--name', name];
}

/** Saves a login in the profile with the guest's name. */
export function logInGuest(laptop: Computer, login: Login, name: string, profile = name): Promise<string> {
  return laptop.run([...login, '--user', name, '--profile', profile]);
}

export function dialAsGuest(laptop: Computer, site: string, profile: string): Promise<string> {
  return laptop.run(['connect', `node.${site}:${NODE_PORT}`, '--profile', profile]);
}

/** Rejects unless the site's node is closed to the guest's saved login, and a new attempt meets `refusal`. */
export async function checkWithdrawn(
  laptop: Computer,
  login: Login,
  name: string,
  site: string,
  refusal = /^77 /,
): Promise<void> {
  const dial = async (profile: string): Promise<string> => {
    const result = await dialAsGuest(laptop, site, profile);
    assert.ok(!result.includes('hello from'), `${name}'s access was withdrawn, but ${name} reaches ${site}`);
    return result;
  };
  const tryAgain = async (): Promise<string> => {
    const profile = randomUUID().slice(0, 8);
    const result = await logInGuest(laptop, login, name, profile);
    return result.startsWith('0 ') ? dial(profile) : result;
  };
  await dial(name);
  await eventually(tryAgain, refusal, { intervalMs: 4_000 });
}
