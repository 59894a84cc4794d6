import { fullJitterMs, Queue } from '@xylem/base';
import type { DialId, FencingToken, Incarnation, Instant, ProxyId, Random, TunnelId } from '@xylem/base';
import type { AgentCore, LeafConfig, LeafEffect, LeafEvent, LeafStatus, PoolEntryStatus } from '@xylem/discovery';

/** Returns the root proxies that an agent wants after it has received a member list. */
export type GossipRule = (wanted: ReadonlySet<ProxyId>, listed: readonly ProxyId[]) => ReadonlySet<ProxyId>;

/** The last list received is the truth. */
export const NAIVE: GossipRule = (_wanted, listed) => new Set(listed);
/** Whatever was listed once is wanted forever. */
export const GROW_ONLY: GossipRule = (wanted, listed) => new Set([...wanted, ...listed]);

/**
 * An agent to compare greedy discovery with. It ignores revisions and names no root proxy. It dials the load balancer
 * until chance has given it every root proxy that it wants, and closes all other tunnels.
 */
export class SimpleAgent implements AgentCore {
  readonly #rule: GossipRule;
  readonly #config: LeafConfig;
  readonly #random: Random;
  readonly #effects = new Queue<LeafEffect>();
  readonly #tunnels = new Map<TunnelId, ProxyId>();
  #wanted: ReadonlySet<ProxyId> = new Set();
  #dials = 0;
  #wastedInRow = 0;
  #isDialling = false;
  #nextDialAt: Instant;

  constructor(rule: GossipRule, config: LeafConfig, random: Random, now: Instant) {
    this.#rule = rule;
    this.#config = config;
    this.#random = random;
    this.#nextDialAt = now;
  }

  handle(event: LeafEvent, now: Instant): void {
    if (event.type === 'tunnelEstablished') {
      const isUseful = this.#wanted.size === 0 || this.#missing().includes(event.proxy);
      if (isUseful) this.#tunnels.set(event.tunnel, event.proxy);
      else this.#close(event.tunnel);
      this.#dialEnded(isUseful, now);
    } else if (event.type === 'dialFailed') {
      this.#dialEnded(false, now);
    } else if (event.type === 'tunnelClosed') {
      this.#tunnels.delete(event.tunnel);
    } else if (event.type === 'gossipReceived' && this.#tunnels.has(event.tunnel)) {
      const listed = event.snapshot.proxies.map(({ id }) => id);
      this.#wanted = this.#rule(this.#wanted, listed);
      for (const [tunnel, proxy] of this.#tunnels) if (!this.#wanted.has(proxy)) this.#close(tunnel);
    }
    if ((this.nextTimeout() ?? Infinity) <= now) this.#dial(now);
  }

  pollEffect(): LeafEffect | undefined {
    return this.#effects.shift();
  }

  nextTimeout(): Instant | undefined {
    const needsDial = this.#tunnels.size === 0 || this.#missing().length > 0;
    return needsDial && !this.#isDialling ? this.#nextDialAt : undefined;
  }

  /** The agent is alone in its leaf cluster, so every tunnel counts as a claim. */
  status(): LeafStatus {
    const blank = { incarnation: 0n as Incarnation, token: 0n as FencingToken, why: '', via: undefined };
    const entries: PoolEntryStatus[] = [];
    for (const [tunnel, proxy] of this.#tunnels) entries.push({ ...blank, proxy, tunnel, state: 'claimed' });
    for (const proxy of this.#missing()) entries.push({ ...blank, proxy, tunnel: undefined, state: 'seeking' });
    return {
      entries,
      revision: undefined,
      wanted: entries.length - this.#tunnels.size,
      claimed: this.#tunnels.size,
      dialsInFlight: Number(this.#isDialling),
      dialsTotal: this.#dials,
      wastedDialsTotal: 0,
      nextDialAt: this.nextTimeout(),
      problem: undefined,
    };
  }

  #missing(): readonly ProxyId[] {
    const connected = new Set(this.#tunnels.values());
    return [...this.#wanted].filter((proxy) => !connected.has(proxy));
  }

  #dial(now: Instant): void {
    this.#isDialling = true;
    this.#dials += 1;
    const deadline = now + this.#config.dialTimeoutMs;
    this.#effects.push({ type: 'dial', dial: this.#dials as DialId, target: undefined, replaces: undefined, deadline });
  }

  /** Backs off after a wasted dial, within the limits that the production agent uses. */
  #dialEnded(isUseful: boolean, now: Instant): void {
    const limits = { minMs: this.#config.backoffMinMs, maxMs: this.#config.backoffMaxMs };
    this.#isDialling = false;
    this.#nextDialAt = isUseful ? now : now + fullJitterMs(this.#wastedInRow, limits, this.#random, 'backoff');
    this.#wastedInRow = isUseful ? 0 : this.#wastedInRow + 1;
  }

  #close(tunnel: TunnelId): void {
    this.#tunnels.delete(tunnel);
    this.#effects.push({ type: 'closeTunnel', tunnel, reason: 'surplus', deadline: undefined });
  }
}
