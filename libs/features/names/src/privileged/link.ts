/**
 * The routes that make names fail closed on Linux.
 *
 * Linux delivers all of 127.0.0.0/8 to servers on 0.0.0.0. The names' range is therefore routed to a bridge without
 * ports, and leads nowhere unless nftables redirects a connection. For the same reason, no program can bind an address
 * in it. systemd-resolved uses the bridge as the link of the helper's DNS server.
 */
import { NAME_RANGE } from '../protocol/addresses.ts';
import { runSystemProgram } from './system-program.ts';

export const LINK = 'xylem0';
/** The link has .1, and each account's client listens on one of the other addresses. */
export const LINK_NETWORK = '169.254.88';
const GUARD_ROUTE = `unreachable ${NAME_RANGE} table local metric 2000`;
const LISTENER_ROUTE = `local ${LINK_NETWORK}.0/24 dev ${LINK} table local`;
/** The arguments of `ip` that make the range unreachable while the link is missing. */
export const GUARD_ARGUMENTS = `route replace ${GUARD_ROUTE}`;

function ip(command: string): Promise<string> {
  return runSystemProgram('ip', ...command.split(' '));
}

export async function createLink(): Promise<void> {
  await ip(GUARD_ARGUMENTS);
  // An empty bridge that has been down does not regain its carrier, without which systemd-resolved ignores it.
  if (!(await ip(`link show ${LINK}`).catch(() => '')).includes('LOWER_UP')) {
    await removeLink();
    await ip(`link add ${LINK} type bridge`);
    // An IPv6 address would make the resolver return AAAA records on a machine that has no other.
    await ip(`link set ${LINK} addrgenmode none`).catch(() => undefined);
  }
  // systemd-resolved also ignores a link whose addresses all have link scope.
  await ip(`address replace ${LINK_NETWORK}.1/32 scope site dev ${LINK}`);
  await ip(`link set ${LINK} up`);
  await ip(`route replace ${LISTENER_ROUTE}`);
  await ip(`route replace unicast ${NAME_RANGE} dev ${LINK} src ${LINK_NETWORK}.1 table local metric 1000`);
}

/** The range stays unreachable until the next boot, because running programs may have cached its addresses. */
export async function removeLink(): Promise<void> {
  if ((await ip(`link show ${LINK}`).catch(() => '')) !== '') await ip(`link delete ${LINK}`);
}
