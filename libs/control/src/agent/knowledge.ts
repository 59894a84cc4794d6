import { earliest } from '@xylem/base';
import type { ProxyRecord, Snapshot } from '../shared/gossip.ts';
import { checkSnapshot, compareSnapshots, MAX_PROXIES, normalise } from '../shared/gossip-view.ts';
import type { Incarnation, ProxyId, Instant } from '@xylem/base';

/** What is known of one root proxy at an instant. */
export interface Verdict {
  readonly kind:
    /** Vouched for: worth a dial. */
    | 'ready'
    /** Vouched for, but about to stop. */
    | 'draining'
    /** There is evidence that it is no member any more. */
    | 'gone'
    /** Nobody can vouch for it any more. */
    | 'expired';
  readonly incarnation: Incarnation;
}

/** What a handshake told of a root proxy, and when. */
interface Heard {
  readonly incarnation: Incarnation;
  readonly at: Instant;
}

const UNKNOWN: Verdict = { kind: 'expired', incarnation: 0n as Incarnation };

/**
 * What an agent believes about membership: the greedy rule with order. Gossip only adds or refreshes; only a greater revision
 * that omits a proxy is evidence against it. What was not repeated for `expiryMs` is believed no longer.
 */
export class Knowledge {
  readonly #expiryMs: number;
  /** Greatest snapshot so far. */
  #head: Snapshot | undefined;
  #members: ReadonlyMap<ProxyId, ProxyRecord> = new Map();
  /** What handshakes told that the head does not speak of, the oldest first. */
  readonly #heard = new Map<ProxyId, Heard>();
  /** When somebody last vouched for the head. */
  #confirmedAt: Instant | undefined;

  constructor(expiryMs: number) {
    this.#expiryMs = expiryMs;
  }

  /** Greatest revision heard. */
  get revision(): bigint | undefined {
    return this.#head?.revision;
  }

  /** Whether the snapshot vouches for every proxy of the head now. One that is `invalid` or `older` changes nothing. */
  receive(message: Snapshot, now: Instant): 'advanced' | 'confirmed' | 'older' | 'invalid' {
    if (checkSnapshot(message) !== undefined) return 'invalid';
    const snapshot = { ...message, proxies: normalise(message.proxies) };
    // A head that no root proxy confirmed for so long bars nothing any more: a root cluster that was set up anew is believed again.
    const order = this.#head === undefined || !this.#headIsFresh(now) ? 1 : compareSnapshots(snapshot, this.#head);
    if (order < 0) return 'older';
    this.#confirmedAt = now;
    if (order === 0) return 'confirmed';
    this.#head = snapshot;
    this.#members = new Map(snapshot.proxies.map((record) => [record.id, record]));
    this.#forgetHeard(now);
    return 'advanced';
  }

  /** A root proxy answered a dial, or a tunnel to it was alive until now. */
  shookHands(proxy: ProxyId, incarnation: Incarnation, now: Instant): void {
    if ((this.#heard.get(proxy)?.incarnation ?? 0n) > incarnation) return;
    this.#heard.delete(proxy);
    this.#heard.set(proxy, { incarnation, at: now });
    this.#forgetHeard(now);
  }

  verdict(proxy: ProxyId, now: Instant): Verdict {
    const heard = this.#heard.get(proxy);
    const member = this.#headIsFresh(now) ? this.#members.get(proxy) : undefined;
    if (heard !== undefined && this.#counts(heard, now)) {
      const isNewer = member === undefined || heard.incarnation > member.incarnation;
      if (isNewer) return { kind: 'ready', incarnation: heard.incarnation };
    }
    if (member !== undefined) {
      return { kind: member.state, incarnation: member.incarnation };
    }
    return this.#headIsFresh(now) ? { ...UNKNOWN, kind: 'gone' } : UNKNOWN;
  }

  /** Every root proxy that is vouched for, in order of id. */
  records(now: Instant): readonly ProxyId[] {
    const ids = new Set<ProxyId>(this.#headIsFresh(now) ? this.#members.keys() : []);
    for (const [proxy, heard] of this.#heard) if (this.#counts(heard, now)) ids.add(proxy);
    return [...ids].sort();
  }

  /** When something expires next, after `now`; undefined when nothing can. */
  nextExpiry(now: Instant): Instant | undefined {
    let next: Instant | undefined;
    for (const at of [this.#confirmedAt, ...[...this.#heard.values()].map((heard) => heard.at)]) {
      if (at !== undefined && at + this.#expiryMs >= now) next = earliest(next, at + this.#expiryMs + 1);
    }
    return next;
  }

  #headIsFresh(now: Instant): boolean {
    return this.#confirmedAt !== undefined && now - this.#confirmedAt <= this.#expiryMs;
  }

  #counts(heard: Heard, now: Instant): boolean {
    return now - heard.at <= this.#expiryMs && !this.#headCovers(heard);
  }

  /**
   * Whether the head speaks about this handshake too. A registration at revision p is in every exact membership of
   * revision >= p, so a head of at least p that omits the proxy is evidence that this incarnation is over. A proxy that
   * was never registered (incarnation 0) is outside what snapshots can say.
   */
  #headCovers({ incarnation }: Heard): boolean {
    return incarnation !== 0n && incarnation <= (this.#head?.revision ?? 0n);
  }

  #forgetHeard(now: Instant): void {
    for (const [proxy, heard] of this.#heard)
      if (this.#heard.size > MAX_PROXIES || !this.#counts(heard, now)) this.#heard.delete(proxy);
  }
}
