import { BoundedMap } from '@xylem/base/bounded-map';
import type { Resolver } from './dns/resolve.ts';
import { withDeadline } from './deadline.ts';

/** How long dials wait for a lookup before they use what is already known. */
const GRACE_MS = 250;
const LOOKUP_MS = 10_000;
const MAX_HOSTS = 1_024;

interface KnownHost {
  /** The address at which a TLS handshake last succeeded. */
  working: string;
  /** The answer to the latest lookup that succeeded. */
  answer: readonly string[];
  /** Set during a lookup, which all dials share. Resolves when they should stop waiting for it. */
  lookup: Promise<unknown> | undefined;
}

/**
 * Remembers where each host was last reached, so that a further connection to a server that is already connected does
 * not depend on a name server, or on a record that has changed too early.
 */
export class KnownAddresses {
  readonly #hosts = new BoundedMap<string, KnownHost>(MAX_HOSTS);

  remember(host: string, working: string): void {
    const known = this.#hosts.get(host);
    if (known === undefined) this.#hosts.set(host, { working, answer: [], lookup: undefined });
    else known.working = working;
  }

  /** Returns a resolver that answers promptly for a known host, and lists its working address after the current ones. */
  wrap(resolve: Resolver): Resolver {
    return async (host, signal) => {
      const known = this.#hosts.get(host);
      if (known === undefined) return resolve(host, signal);
      const lookUp = async (): Promise<void> => {
        known.answer = await resolve(host, AbortSignal.timeout(LOOKUP_MS)).catch(() => known.answer);
        known.lookup = undefined;
      };
      await (known.lookup ??= withDeadline(lookUp(), GRACE_MS));
      return [...new Set([...known.answer, known.working])];
    };
  }
}
