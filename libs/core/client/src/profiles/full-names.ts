/** Full names, such as `db.berlin.xylem.internal`, select a profile by their suffix. */
import { foldHostName } from '@xylem/base';
import { setClientTransport, TransportSelector } from '@xylem/net';
import { loadTransportSettings } from './config.ts';
import { DEFAULT_PROFILE, profileNamed } from './profiles.ts';
import type { Profile } from './profiles.ts';

/** Splits a name such as `web.berlin.xylem-staging.internal`. The profile need not exist. */
export function splitFullName(host: string): { readonly name: string; readonly profile: Profile } | undefined {
  const [, name, profile = DEFAULT_PROFILE] =
    /^(.+\.[^.]+)\.xylem(?:-([^.]+))?\.internal$/.exec(foldHostName(host)) ?? [];
  return name === undefined ? undefined : { name, profile: profileNamed(profile) };
}

let servesAllProfiles = false;

/** Lets each profile's connections use that profile's transport, for as long as the process runs. */
export function useTransportsByAddress(delegate: (address: string) => TransportSelector | undefined): void {
  servesAllProfiles = true;
  setClientTransport(new TransportSelector({ mode: 'auto', delegate }));
}

/** Makes the next connections use the transport of a profile that the command's options did not select. */
export function useTransportOf({ name }: Profile): void {
  if (!servesAllProfiles) setClientTransport(() => new TransportSelector(loadTransportSettings({ profile: name })));
}
