import { decodeRevocation } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';

/** Maximum number of revocations in a leaf policy. The limit does not apply to registries and root proxies. */
export const MAX_AGENT_REVOCATIONS = 1_000;
/** Matches the kinds of identity that agents authenticate, and captures the name of a user. */
const AGENT_VISIBLE_IDENTITY = /^(?:proxy\/|(?:user\/|login\/\d+-)(.*))/;

export interface AgentRevocations {
  /** Cutoff times by identity. */
  readonly revoked: ReadonlyMap<string, number>;
  /** How many revocations did not fit. */
  readonly omitted: number;
}

/**
 * Selects the revocations that leaf policies list. Root proxy revocations come first, because only agents can enforce
 * them. Users' revocations follow round-robin, newest first, so that one user's logouts cannot displace another's
 * revocation.
 */
export function selectAgentRevocations(texts: readonly string[]): AgentRevocations {
  const records = texts.flatMap((text) => decodeRevocation(text) ?? []).sort((a, b) => b.beforeMs - a.beforeMs);
  const cutoffs = new Map(records.map(({ identity, beforeMs }) => [identity, beforeMs]));
  const turns = new Map<string, number>();
  const ranked: { readonly record: RevocationRecord; readonly turn: number }[] = [];
  for (const record of records) {
    const match = AGENT_VISIBLE_IDENTITY.exec(record.identity);
    if (match === null) continue;
    const user = match[1];
    if (user === undefined || record.identity.startsWith('user/')) {
      ranked.push({ record, turn: user === undefined ? 0 : 1 });
      continue;
    }
    const userCutoffMs = cutoffs.get(`user/${user}`);
    if (record.beforeMs <= (userCutoffMs ?? 0)) continue;
    const turn = (turns.get(user) ?? (userCutoffMs === undefined ? 0 : 1)) + 1;
    turns.set(user, turn);
    ranked.push({ record, turn });
  }
  const listed = ranked.sort((a, b) => a.turn - b.turn).slice(0, MAX_AGENT_REVOCATIONS);
  return {
    revoked: new Map(listed.map(({ record }) => [record.identity, record.beforeMs])),
    omitted: ranked.length - listed.length,
  };
}
