import { AUTHORITY_PREFIX, decodeIdentity, identityKey } from '@xylem/pki';
import * as z from 'zod';
import type { StoreMirror } from '../../store/mirror.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { jsonDecoder } from '../../store/collection.ts';

/*
 * Every login that issues a certificate updates the user's identity record. SSH key logins issue none, so their time is
 * stored under a key of its own.
 */

/** SSH key logins can be frequent, so at most one per user is stored in this interval. */
const RESOLUTION_MS = 60_000;
const decode = jsonDecoder(z.object({ atMs: z.int() }));

export function sshKeyLoginKey(user: string): string {
  return `${AUTHORITY_PREFIX}ssh-key-logins/${user}`;
}

/** Stores the time of an SSH key login. Never rejects, because a full store must not block logins. */
export async function recordSshKeyLogin(store: RegistryStore, user: string, atMs: number): Promise<void> {
  if (atMs - readSshKeyLogin(store.mirror, user) < RESOLUTION_MS) return;
  const put = { type: 'put' as const, key: sshKeyLoginKey(user), value: JSON.stringify({ atMs }), lease: 0n };
  await store.commit({ compares: [], steps: [put] }).catch(() => undefined);
}

/** Returns the time of the user's last login in Unix milliseconds, or 0 if there was none. */
export function readLastLogin(mirror: Pick<StoreMirror, 'get'>, { name, createdAtMs = 0 }: UserRecord): number {
  const text = mirror.get(identityKey(`user/${name}`));
  const issuedAtMs = text === undefined ? 0 : (decodeIdentity(text)?.issuedAtMs ?? 0);
  const atMs = Math.max(issuedAtMs, readSshKeyLogin(mirror, name));
  // A login from before the user's creation belongs to a removed user of the same name. Issue times may be rounded down
  // to a second.
  return atMs < createdAtMs - (createdAtMs % 1_000) ? 0 : atMs;
}

function readSshKeyLogin(mirror: Pick<StoreMirror, 'get'>, user: string): number {
  return decode(mirror.get(sshKeyLoginKey(user)) ?? '')?.atMs ?? 0;
}
