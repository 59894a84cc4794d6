import type { tunnel as wire } from '@xylem/wire';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { readNetworkList, toNetworksField } from '../tunnels/offered-networks.ts';

interface NetworkOwner {
  readonly leaf: string;
  readonly networks?: wire.NetworkList | undefined;
}

/** Narrows the networks of a list entry to those that the user may dial. `networks` is undefined if none are left. */
export function withVisibleNetworks<Entry extends NetworkOwner>(
  authorizer: Pick<DialAuthorizer, 'overview'>,
  user: string,
  entry: Entry,
): Entry & NetworkOwner {
  if (entry.networks === undefined) return entry;
  const allowed = authorizer.overview.allowedNetworks(user, entry.leaf, readNetworkList(entry.networks));
  return { ...entry, networks: toNetworksField(allowed).networks };
}
