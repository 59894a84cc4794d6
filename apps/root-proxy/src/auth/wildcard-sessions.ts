import { RateQuota } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { now } from '@xylem/proxy/clock';

export const MAX_WILDCARD_SESSIONS = 100;
const NEW_SESSIONS = { perSecond: 2, burst: 200 } as const;
const MAX_USERS = 10_000;

/**
 * Limits each user's sessions for the names of wildcard apps and shares. The user chooses these names, and each needs a
 * session of its own, while a registry issues only so many sessions to a root proxy.
 */
export class WildcardSessionLimit {
  /** The keys of each user's sessions, the least recently used first. */
  readonly #byUser = new BoundedMap<string, Set<string>>(MAX_USERS);
  readonly #quota = new RateQuota(NEW_SESSIONS, MAX_USERS);
  readonly #stopRenewing: (key: string) => void;

  constructor(stopRenewing: (key: string) => void) {
    this.#stopRenewing = stopRenewing;
  }

  /** Notes that a session is used. Returns false if it is new, and the user must wait for it. */
  admit(user: string, key: string, nowMs: number = now()): boolean {
    const keys = this.#byUser.get(user) ?? new Set();
    if (!keys.delete(key) && this.#quota.take(user, nowMs).kind !== 'granted') return false;
    this.#byUser.set(user, keys.add(key));
    const [oldest = ''] = keys;
    if (keys.size > MAX_WILDCARD_SESSIONS && keys.delete(oldest)) this.#stopRenewing(oldest);
    return true;
  }
}
