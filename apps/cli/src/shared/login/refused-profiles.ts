import { TransportSelector } from '@xylem/net';
import { loadProfileConfig, loadTransportSettings } from '@xylem/client/profiles/config';
import { listProfiles } from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';

const REFUSAL_WAIT_MS = 2_000;

/**
 * Returns the names of the profiles whose login a root proxy refuses, because a certificate does not show that it was
 * revoked. A profile that is unusable, or whose deployment does not answer in time, is left out.
 */
export async function listRefusedProfiles(): Promise<readonly string[]> {
  const { isLoginRefused } = await import('@xylem/client/cluster/root-proxy-client');
  const isRefused = async (profile: Profile): Promise<boolean> => {
    const transport = new TransportSelector(loadTransportSettings({ profile: profile.name }));
    return isLoginRefused(loadProfileConfig(profile), transport, REFUSAL_WAIT_MS);
  };
  const profiles = listProfiles();
  const refusals = await Promise.all(profiles.map((profile) => isRefused(profile).catch(() => false)));
  return profiles.filter((_, index) => refusals[index] === true).map(({ name }) => name);
}
