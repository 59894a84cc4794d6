import { networkInterfaces } from 'node:os';
import type { NetworkInterfaceInfo } from 'node:os';

/**
 * Lists this machine's addresses, each with the name of its interface. Returns undefined if a sandbox forbids the
 * query, as systemd's RestrictAddressFamilies does without AF_NETLINK.
 */
export function listInterfaceAddresses(): readonly (NetworkInterfaceInfo & { readonly name: string })[] | undefined {
  try {
    return Object.entries(networkInterfaces()).flatMap(([name, all = []]) => all.map((each) => ({ ...each, name })));
  } catch {
    return undefined;
  }
}
