/**
 * Records which of a user's hosts required a key when their publication ended. Resource files written before the host
 * had a key list no keys, so `xylem apply` would otherwise republish the host without protection. The same list marks
 * the ports and hosts that were limited to some sources.
 */
import { escapeUserName } from '@xylem/base';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { TransactionStep } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

export const KEYED_HOSTS_PREFIX = `${AUTHORITY_PREFIX}keyed-hosts/`;
const MAX_REMEMBERED_HOSTS = 256;

export const decodeKeyedHosts = jsonDecoder(z.array(z.string()));

export function encodeKeyedHosts(hosts: readonly string[]): string {
  return JSON.stringify([...new Set(hosts)].slice(-MAX_REMEMBERED_HOSTS));
}

export function keyedHostsKey(user: string): string {
  return `${KEYED_HOSTS_PREFIX}${escapeUserName(user)}`;
}

export function listKeyedHosts(user: UserRecord | undefined): readonly string[] {
  return user?.published.flatMap(({ at, keys }) => (keys === undefined ? [] : at)) ?? [];
}

/** Returns the entry that marks a port or host as limited. It equals no host name, so earlier releases keep it. */
export function markLimited(at: string): string {
  return `${at} limited`;
}

/**
 * If this change ends a publication that has keys, records its host. Hosts that are published again are dropped from
 * the record.
 */
export function planKeyedHosts(
  key: string,
  remembered: readonly string[],
  before: UserRecord | undefined,
  after: UserRecord | undefined,
): readonly TransactionStep[] {
  const isEnded = (host: string): boolean =>
    after?.published.some(({ at }) => at === host || markLimited(at) === host) !== true;
  // A limit is marked from its start, because an earlier release drops the publication without a trace.
  const limited = after?.published.flatMap(({ at, sources }) => (sources === undefined ? [] : markLimited(at))) ?? [];
  const value = encodeKeyedHosts([...[...remembered, ...listKeyedHosts(before)].filter(isEnded), ...limited]);
  return value === encodeKeyedHosts(remembered) ? [] : [{ type: 'put', key, value, lease: 0n }];
}
