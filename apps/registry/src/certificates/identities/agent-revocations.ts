import { MAX_LOGIN_NAME, REVOCATION_FLOOR, decodeRevocation } from '@xylem/pki';
import type { RevocationRecord } from '@xylem/pki';

/** Limits on the revocations in a signed statement, which agents accept only up to a fixed size. */
export const MAX_AGENT_REVOCATIONS = 1_000;
const MAX_CHARACTERS = 56_000;
/** What an entry takes besides its identity. */
const ENTRY_CHARACTERS = '["",1800000000000],'.length;
/** Matches the kinds of identity that agents authenticate, and captures the name of a user. */
const AGENT_VISIBLE_IDENTITY = /^(?:proxy\/|(?:user\/|login\/\d+-)(.*))/;

interface RankedRevocation extends RevocationRecord {
  /** Undefined for a root proxy. */
  readonly user: string | undefined;
  readonly turn: number;
}

/**
 * Returns the cutoff times, by identity, that leaf policies list. A revocation that does not fit is covered by a wider
 * one, so that some users may have to log in again, but no revoked certificate works. A user's recent logouts widen
 * into a cutoff for that user alone, and all others raise `REVOCATION_FLOOR`.
 *
 * @param expiredBeforeMs Certificates from before this time have normally expired, so a floor up to it affects nobody.
 */
export function selectAgentRevocations(texts: readonly string[], expiredBeforeMs: number): ReadonlyMap<string, number> {
  const revoked = new Map<string, number>();
  const raise = (identity: string, beforeMs: number): unknown =>
    revoked.set(identity, Math.max(beforeMs, revoked.get(identity) ?? 0));
  const lastListed = new Map<string | undefined, RevocationRecord>();
  let [count, characters] = [0, 0];
  for (const record of rank(texts, expiredBeforeMs)) {
    const { identity, beforeMs, user } = record;
    [count, characters] = [count + 1, characters + identity.length + ENTRY_CHARACTERS];
    const last = lastListed.get(user);
    // Nothing wider covers a root proxy.
    if (user === undefined || (count < MAX_AGENT_REVOCATIONS && characters < MAX_CHARACTERS)) {
      revoked.set(identity, beforeMs);
      // The revocation of a login holds only the beginning of a long name.
      if (user !== undefined && user.length < MAX_LOGIN_NAME) lastListed.set(user, record);
    } else if (last === undefined || beforeMs < expiredBeforeMs) raise(REVOCATION_FLOOR, beforeMs);
    else {
      if (last.identity.startsWith('login/')) revoked.delete(last.identity);
      raise(`user/${user}`, Math.max(beforeMs, last.beforeMs));
    }
  }
  return revoked;
}

/**
 * Puts root proxies first, and revocations of expired certificates last. The others go round-robin by user, newest
 * first, so that one user's logouts cannot displace another's revocation.
 */
function rank(texts: readonly string[], expiredBeforeMs: number): readonly RankedRevocation[] {
  const records = texts.flatMap((text) => decodeRevocation(text) ?? []).sort((a, b) => b.beforeMs - a.beforeMs);
  const cutoffs = new Map(records.map(({ identity, beforeMs }) => [identity, beforeMs]));
  const turns = new Map<string, number>();
  const ranked = records.flatMap((record): RankedRevocation | [] => {
    const match = AGENT_VISIBLE_IDENTITY.exec(record.identity);
    if (match === null) return [];
    const user = match[1];
    if (user === undefined) return { ...record, user, turn: 0 };
    const [isLogin, userCutoffMs = 0] = [record.identity.startsWith('login/'), cutoffs.get(`user/${user}`)];
    if (isLogin && record.beforeMs <= userCutoffMs) return [];
    if (record.beforeMs < expiredBeforeMs) return { ...record, user, turn: records.length + 1 };
    if (!isLogin) return { ...record, user, turn: 1 };
    const turn = (turns.get(user) ?? (userCutoffMs > expiredBeforeMs ? 1 : 0)) + 1;
    turns.set(user, turn);
    return { ...record, user, turn };
  });
  return ranked.sort((a, b) => a.turn - b.turn);
}
