import type { access } from '@xylem/wire/access';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';

export async function fetchUsers({ channel, deadlineMs }: Registry): Promise<readonly admin.User[]> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listUsers, { ...page, name: '' }, deadlineMs));
  return pages.flatMap(({ users }) => users);
}

export async function fetchUser({ channel, deadlineMs }: Registry, name: string): Promise<admin.User | undefined> {
  const { users } = await channel.unary(AdminService.listUsers, { pageSize: 1, pageToken: '', name }, deadlineMs);
  return users.find((user) => user.name === name);
}

export async function hasUsers({ channel, deadlineMs }: Registry): Promise<boolean> {
  const { users } = await channel.unary(AdminService.listUsers, { pageSize: 1, pageToken: '', name: '' }, deadlineMs);
  return users.length > 0;
}

/** With `leaf`, only that site is listed. The same holds for the other lists. */
export async function fetchIdentities(
  { channel, deadlineMs }: Registry,
  leaf?: string,
): Promise<readonly admin.IdentityRecord[]> {
  const pages = await fetchAllPages((page) =>
    channel.unary(AdminService.listIdentities, { ...page, leaf }, deadlineMs),
  );
  return pages.flatMap(({ identities }) => identities);
}

export async function fetchAgents(
  { channel, deadlineMs }: Registry,
  leaf?: string,
): Promise<readonly access.KnownAgent[]> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listAgents, { ...page, leaf }, deadlineMs));
  return pages.flatMap(({ agents }) => agents);
}

/** Returns at least the agents of a site. If the site has none, returns all agents, from which a name can be suggested. */
export async function fetchSiteAgents(
  registry: Registry,
  leaf: string | undefined,
): Promise<readonly access.KnownAgent[]> {
  const agents = await fetchAgents(registry, leaf);
  return agents.length > 0 || leaf === undefined ? agents : fetchAgents(registry);
}

export async function fetchTokens({ channel, deadlineMs }: Registry): Promise<readonly admin.Token[]> {
  const pages = await fetchAllPages((page) => channel.unary(AdminService.listTokens, page, deadlineMs));
  return pages.flatMap(({ tokens }) => tokens);
}

/** Returns the devices, oldest request first. */
export async function fetchDevices(
  { channel, deadlineMs }: Registry,
  pendingOnly: boolean,
  leaf?: string,
): Promise<admin.Device[]> {
  const pages = await fetchAllPages((page) =>
    channel.unary(AdminService.listDevices, { ...page, pendingOnly, leaf }, deadlineMs),
  );
  return pages.flatMap((page) => page.devices).toSorted((a, b) => Number(a.requestedAtMs - b.requestedAtMs));
}
