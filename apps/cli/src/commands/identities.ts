import { normalizeUserName, printable } from '@xylem/base';
import { duration, table } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import { hasExternalCa } from '../admin-client.ts';
import type { Registry } from '../admin-client.ts';
import { fetchIdentities, fetchUsers } from '../admin-lists.ts';
import { CommandError, STATUS } from '../exit.ts';
import { offer } from '../names.ts';

const IDENTITY = /^(?:leaf\/[a-z0-9-]{1,63}\/agent\/[a-z0-9-]{1,63}|proxy\/[a-z0-9-]{1,63})$/;

/** The text of `xylem identities ls`: who has joined or logged in, and what became of it. */
export async function listIdentities(registry: Registry, json: boolean, now: number): Promise<string> {
  const identities = await fetchIdentities(registry);
  if (json) {
    const shown = identities.map(({ identity, generation, issuedAtMs, notAfterMs, state, detail }) => ({
      identity,
      generation: Number(generation),
      issuedAt: new Date(Number(issuedAtMs)).toISOString(),
      notAfter: new Date(Number(notAfterMs)).toISOString(),
      state,
      detail,
    }));
    return `${JSON.stringify({ identities: shown }, null, 2)}\n`;
  }
  if (identities.length === 0) return 'no identity has joined yet; see: xylem tokens add\n';
  const rows = identities.map(({ identity, generation, notAfterMs, state, detail }) => {
    const left = Number(notAfterMs) - now;
    const end = left < 0 ? `ended ${duration(-left)} ago` : `ends in ${duration(left)}`;
    return [identity, state, String(generation), end, detail].map(printable);
  });
  return `${table([['IDENTITY', 'STATE', 'GENERATION', 'CERTIFICATE', ''], ...rows]).join('\n')}\n`;
}

/** The text of `xylem identities revoke`. */
export async function revokeIdentity(registry: Registry, identity: string, reason: string): Promise<string> {
  const { channel, deadlineMs } = registry;
  const known = await knownIdentities(registry);
  if (!known.includes(identity) && !identity.startsWith('user/admin@') && !(await hasExternalCa(registry))) {
    const text = `nothing is revoked: there is no ${identity}${offer(identity, known, 'xylem identities ls')}`;
    throw new CommandError(STATUS.noHost, text);
  }
  await channel.unary(AdminService.revoke, { identity, reason }, deadlineMs);
  const next = identity.startsWith('user/')
    ? `to keep the user out: xylem users disable ${identity.slice('user/'.length)}`
    : `to let it join again: ${tokenCommand(identity)}`;
  return `${identity} is revoked and its connections are cut; ${next}\n`;
}

/** Services that joined, and users. */
async function knownIdentities(registry: Registry): Promise<readonly string[]> {
  const [identities, users] = await Promise.all([fetchIdentities(registry), fetchUsers(registry)]);
  return [...identities.map(({ identity }) => identity), ...users.map(({ name }) => `user/${name}`)];
}

function tokenCommand(identity: string): string {
  const [kind, first = '', , last = ''] = identity.split('/');
  return kind === 'leaf'
    ? `xylem tokens add --leaf ${first} --name ${last}`
    : `xylem tokens add --role ${kind ?? ''} --name ${first}`;
}

/** As in certificates, without the domain. Throws a CommandError for anything else. */
export function readIdentity(identity: string): string {
  if (IDENTITY.test(identity)) return identity;
  const user = identity.startsWith('user/') ? normalizeUserName(identity.slice('user/'.length)) : undefined;
  if (user !== undefined) return `user/${user}`;
  const remedy = 'write leaf/berlin/agent/a1, proxy/p1 or user/alice';
  throw new CommandError(STATUS.usage, `${JSON.stringify(identity)} is not an identity; ${remedy}`);
}
