/** Seal rules, which require connections to be encrypted from the user's client to the leaf agent. */
import type { PolicyQuery } from './types.ts';

/** Prefix of every denial that using a sealed lane would resolve. Older clients match it, so it must not change. */
const SEAL_DENIAL = 'sealed lane required';

export function formatSealDenial(target: string, rule: string): string {
  return `${SEAL_DENIAL}: ${target} accepts only end-to-end encrypted connections (rule ${rule} of the policy); connect again with xylem forward, proxy, connect or ssh of a current release`;
}

export function formatDatabaseSealDenial({ node, leaf }: Pick<PolicyQuery, 'node' | 'leaf'>): string {
  return `${SEAL_DENIAL}: ${node}.${leaf} is a database, which accepts only end-to-end encrypted connections; use xylem db connect, forward or up`;
}
