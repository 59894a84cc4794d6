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

/** Makes the next connections use the transport of a profile that the command's options did not select. */
export function useTransportOf({ name }: Profile): void {
  setClientTransport(() => new TransportSelector(loadTransportSettings({ profile: name })));
}
