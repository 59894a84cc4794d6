/**
 * Whether the other end of a tunnel is alive: PING and PONG with nonces over the control stream.
 *
 *   watching    the last PING is answered; the next is due
 *   waiting     a PING is out; whoever has not answered anything for `deadAfterMs` is dead
 *   dead        declared once; the machine is over
 *
 * A tunnel that carries nothing is asked a quarter as often: idle agents are many, and whoever dials over their tunnels has them asked at once.
 *
 * A process whose own timers fire late has no right to blame its peers: it asks once more.
 */
import { assert, unreachable, Queue, roundDown } from '@xylem/base';
import type { Instant, Random } from '@xylem/base';

/** An own timer later than this counts as lag. */
const LAG_MS = 500;
/** An unused tunnel's interval, in intervals of one that is used. */
const QUIET = 4;
/** Instants within an unused tunnel's interval at which PINGs are due. */
const STEPS = 20;

export interface LivenessConfig {
  /** Between an answer and the next PING while the tunnel is used. Default 5_000; the root proxy's welcome states it for both ends. */
  readonly intervalMs: number;
  /** Silence after which the peer of a used tunnel counts as dead. Default 10_000. */
  readonly deadAfterMs: number;
}

/** Silence after which the peer of an unused tunnel counts as dead. */
export function quietDeadAfterMs({ intervalMs, deadAfterMs }: LivenessConfig): number {
  return (QUIET - 1) * intervalMs + deadAfterMs;
}

export type LivenessEvent =
  | { readonly type: 'pongReceived'; readonly nonce: bigint }
  /** Any other message came: no PING is needed for another interval. So two idle ends ask by turns. */
  | { readonly type: 'messageReceived' }
  /** Whether a dial or a connection needs the tunnel. Initially none does. */
  | { readonly type: 'useChanged'; readonly isUsed: boolean }
  /** Is the peer there right now? Sends a PING at once; answered by `reportAlive`, or `declareDead` in the end. */
  | { readonly type: 'challengeRequested' }
  | { readonly type: 'timeout' };

export type LivenessEffect =
  | { readonly type: 'sendPing'; readonly nonce: bigint }
  /** The peer answered a PING that was sent after `challengeRequested`. */
  | { readonly type: 'reportAlive' }
  /** Close the tunnel: its peer has not answered. The last effect. */
  | { readonly type: 'declareDead'; readonly silentMs: number };

type State =
  | { readonly kind: 'watching'; readonly pingAt: Instant }
  | { readonly kind: 'waiting'; readonly deadAt: Instant }
  | { readonly kind: 'dead' };

/** A PING that is not answered yet. */
interface Ping {
  readonly nonce: bigint;
  readonly sentAt: Instant;
}

/** PINGs that may be out at once; only challenges send more than one. */
const MAX_PINGS = 8;

export class Liveness {
  readonly #config: LivenessConfig;
  readonly #random: Random;
  readonly #effects = new Queue<LivenessEffect>();
  #state: State;
  #now: Instant;
  #isUsed = false;
  /** The last sign of life; at a PING, two intervals of a used tunnel before it at the earliest. */
  #silentSince: Instant;
  #lastNonce = 0n;
  #pings: Ping[] = [];
  /** Since when somebody wants a sign of life; a PONG to an older PING is none. */
  #challengedAt: Instant | undefined;

  constructor(config: LivenessConfig, random: Random, now: Instant) {
    if (!(config.intervalMs > 0 && config.deadAfterMs > 0)) {
      throw new RangeError('discovery: intervalMs and deadAfterMs must be greater than 0');
    }
    this.#config = config;
    this.#random = random;
    this.#now = now;
    this.#silentSince = now;
    // The first PING comes at a random part of the interval: tunnels that came up together do not ping in step.
    this.#state = { kind: 'watching', pingAt: now + Math.floor(random.next('liveness') * this.#pauseMs) };
  }

  handle(event: LivenessEvent, now: Instant): void {
    assert(now >= this.#now, `time went backwards from ${this.#now} to ${now}`);
    this.#now = now;
    if (this.#state.kind === 'dead') return;
    switch (event.type) {
      case 'pongReceived':
        return this.#pong(event.nonce, now);
      case 'messageReceived':
        return this.#heard(now);
      case 'useChanged':
        return this.#useChanged(event.isUsed, now);
      case 'challengeRequested':
        this.#challengedAt ??= now;
        return this.#ping(now, false);
      case 'timeout':
        return this.#timeout(now);
      default:
        return unreachable(event);
    }
  }

  pollEffect(): LivenessEffect | undefined {
    return this.#effects.shift();
  }

  nextTimeout(): Instant | undefined {
    switch (this.#state.kind) {
      case 'watching':
        return this.#state.pingAt;
      case 'waiting':
        return this.#state.deadAt;
      case 'dead':
        return undefined;
    }
  }

  get #pauseMs(): number {
    return this.#config.intervalMs * (this.#isUsed ? 1 : QUIET);
  }

  #useChanged(isUsed: boolean, now: Instant): void {
    this.#isUsed = isUsed;
    if (this.#state.kind !== 'watching') return;
    const pingAt = Math.max(now, this.#silentSince + this.#pauseMs);
    if (pingAt < this.#state.pingAt) this.#state = { kind: 'watching', pingAt };
  }

  #heard(now: Instant): void {
    this.#silentSince = now;
    if (this.#state.kind === 'watching') this.#watch(now);
  }

  /** Unused tunnels whose PINGs are due within the same second are asked in one turn. */
  #watch(now: Instant): void {
    const at = now + this.#pauseMs;
    this.#state = { kind: 'watching', pingAt: this.#isUsed ? at : roundDown(at, this.#pauseMs / STEPS) };
  }

  #pong(nonce: bigint, now: Instant): void {
    const ping = this.#pings.find((sent) => sent.nonce === nonce);
    if (ping === undefined) return;
    this.#silentSince = now;
    this.#pings = this.#pings.filter((sent) => sent.sentAt > ping.sentAt);
    this.#watch(now);
    if (this.#challengedAt === undefined || ping.sentAt < this.#challengedAt) return;
    this.#challengedAt = undefined;
    this.#effects.push({ type: 'reportAlive' });
  }

  #timeout(now: Instant): void {
    const dueAt = this.nextTimeout();
    if (dueAt === undefined || now < dueAt) return;
    const lag = now - dueAt;
    // Late ourselves: the PONG may wait unread behind this very timeout. Ask once more before blaming the peer.
    if (this.#state.kind === 'watching' || lag > LAG_MS) return this.#ping(now, true);
    const deadAt = this.#silentSince + this.#config.deadAfterMs;
    if (deadAt > now) {
      this.#state = { kind: 'waiting', deadAt };
      return;
    }
    this.#state = { kind: 'dead' };
    this.#effects.push({ type: 'declareDead', silentMs: now - this.#silentSince });
  }

  /**
   * Sends a PING; `patient` gives the peer time from now on, which a challenge never does: newcomers must not be able to
   * keep a dead tunnel alive. The nonce cannot be foreseen by counting, so that a PONG proves that our PING was read.
   */
  #ping(now: Instant, patient: boolean): void {
    const step = 1n + BigInt(Math.floor(this.#random.next('ping-nonce') * 2 ** 32));
    this.#lastNonce = BigInt.asUintN(64, this.#lastNonce + step);
    this.#pings.push({ nonce: this.#lastNonce, sentAt: now });
    if (this.#pings.length > MAX_PINGS) this.#pings.shift();
    const { intervalMs, deadAfterMs } = this.#config;
    if (this.#state.kind === 'watching') this.#silentSince = Math.max(this.#silentSince, now - 2 * intervalMs);
    if (patient || this.#state.kind !== 'waiting') {
      const deadAt = Math.max(this.#silentSince + deadAfterMs, now + deadAfterMs / 2);
      this.#state = { kind: 'waiting', deadAt };
    }
    this.#effects.push({ type: 'sendPing', nonce: this.#lastNonce });
  }
}
