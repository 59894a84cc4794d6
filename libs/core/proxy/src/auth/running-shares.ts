/** The running shares that a registry has announced, in the form of the apps and publications that serve them. */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { decodeShares, toShareKeyLocation } from '@xylem/policy';
import type { Share, WebApp } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import { now } from '../clock.ts';
import type { PublishedDial } from './dial-access-request.ts';

export interface RunningShare extends Share {
  readonly app: WebApp;
  readonly announcedAt: number;
}

/** For this long after a share is announced, its agent is expected to be connecting. */
const START_MS = 5_000;
/** Anyone can request the host name of a share that is not running, so the number of waiting requests is limited. */
const MAX_WAITING = 2_000;
/** A share's key lasts for as long as the share runs. */
const NEVER_MS = Date.UTC(9999, 0);

export class RunningShares {
  bySite: ReadonlyMap<string, RunningShare> = new Map();
  byHost: ReadonlyMap<string, RunningShare> = new Map();
  #decoded: ReadonlyMap<string, Share> = new Map();
  readonly #waiting = new Set<() => void>();

  /** Replaces the shares. Returns the sites of those that have started, changed or ended. */
  update(encoded: readonly wire.Share[]): ReadonlySet<string> {
    const [before, after] = [this.#decoded, decodeShares(encoded)];
    const sites = new Set([...before.keys(), ...after.keys()]);
    const changed = new Set([...sites].filter((site) => !isDeepStrictEqual(before.get(site), after.get(site))));
    if (changed.size === 0) return changed;
    const shares = [...after.values()].map(
      (share) => (changed.has(share.leaf) ? undefined : this.bySite.get(share.leaf)) ?? toRunningShare(share),
    );
    this.#decoded = after;
    this.bySite = new Map(shares.map((share) => [share.leaf, share]));
    this.byHost = new Map(shares.map((share) => [share.host, share]));
    for (const check of this.#waiting) check();
    return changed;
  }

  isStarting(site: string): boolean {
    return now() - (this.bySite.get(site)?.announcedAt ?? -Infinity) < START_MS;
  }

  /**
   * Resolves when a share with this site or host name is running, or after `timeoutMs`. A share's agent and its first
   * visitors can be faster than the registry's announcement.
   */
  awaitStart(name: string, timeoutMs: number): Promise<void> {
    const isRunning = (): boolean => this.bySite.has(name) || this.byHost.has(name);
    if (isRunning() || this.#waiting.size >= MAX_WAITING) return Promise.resolve();
    const { promise, resolve } = Promise.withResolvers<void>();
    const check = (): void => (isRunning() ? resolve() : undefined);
    const timer = setTimeout(resolve, timeoutMs).unref();
    this.#waiting.add(check);
    return promise.finally(() => {
      clearTimeout(timer);
      this.#waiting.delete(check);
    });
  }

  /** Returns the publications through which the shares admit clients with a key, or anyone. */
  listPublications(): readonly PublishedDial[] {
    return [...this.bySite.values()].flatMap((share) => {
      const { leaf, node, port, user, keyHash, isPublic } = share;
      const entry = { expiresAtMs: NEVER_MS, sources: [] };
      const keys = [
        ...(keyHash === undefined ? [] : [{ ...entry, name: 'share', hash: keyHash }]),
        ...(isPublic ? [{ ...entry, name: 'public', hash: hash('sha256', leaf), isPublic }] : []),
      ];
      return keys.length === 0 ? [] : { at: toShareKeyLocation(share), user, leaf, node, port, keys };
    });
  }
}

/**
 * A development server sees every request as if it were opened on its own machine. Such servers refuse an unknown
 * `Host`, and some compare `Origin` with the `X-Forwarded-` headers instead. They also offer their debuggers only to
 * `localhost`, so a public share keeps its own host name.
 */
function toRunningShare(share: Share): RunningShare {
  const { leaf, node, port } = share;
  const hostHeader = `localhost:${port}`;
  const requestHeaders = { 'X-Forwarded-Host': hostHeader, 'X-Forwarded-Proto': 'http' };
  const options = share.isPublic ? {} : { hostHeader, requestHeaders };
  // No other path through Xylem leads to the port, so no user can forge the plain identity headers.
  const app = { leaf, node, port, plainIdentityHeaders: true, options } as const;
  return { ...share, app, announcedAt: now() };
}
