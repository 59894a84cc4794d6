import { arch, hostname, release, type as systemName } from 'node:os';
import { listInterfaceAddresses } from '@xylem/net';
import { readTextOrEmpty } from '@xylem/platform';
import type { tunnel } from '@xylem/wire';

const MAX_ADDRESSES = 8;
const OS = `${readDistribution() ?? `${systemName()} ${release()}`} (${arch()})`;

/** Describes this machine for its page in the web UI. Addresses are read on each call, because they can change. */
export function describeHost(): tunnel.HostInfo {
  return { name: hostname(), os: OS, addresses: listMachineAddresses().slice(0, MAX_ADDRESSES) };
}

function readDistribution(): string | undefined {
  return /^PRETTY_NAME=["']?([^"'\n]+)/m.exec(readTextOrEmpty('/etc/os-release'))?.[1];
}

/**
 * Lists this machine's addresses, except 127.0.0.0/8, ::1 and IPv6 link-local. Other addresses on the loopback
 * interface are included, because they may be routed to this machine.
 */
export function listMachineAddresses(): string[] {
  const all = (listInterfaceAddresses() ?? []).map(({ address }) => address);
  return all.filter((address) => !/^(?:fe80:|127\.|::1$)/.test(address));
}
