import { Driver } from '@xylem/base';
import type { Clock } from '@xylem/base';
import type { Liveness, LivenessEffect, LivenessEvent } from './liveness.ts';

/** One end of a tunnel: in a leaf agent, a root proxy or the simulator. */
export interface PingHost {
  sendPing(type: 'ping' | 'pong', nonce: bigint): void;
  /** The other end answered a PING that was sent after `challenge()`. */
  challengeAnswered?(): void;
  /** The last call. */
  fellSilent(silentMs: number): void;
}

/** Runs Liveness for one end of a tunnel, and answers the other end's PINGs. */
export class Pings {
  readonly #host: PingHost;
  readonly #driver: Driver<LivenessEvent, LivenessEffect>;
  #isUsed = false;

  constructor(liveness: Liveness, clock: Clock, host: PingHost) {
    this.#host = host;
    this.#driver = new Driver(liveness, clock, (effect) => this.#perform(effect));
    this.#driver.start();
  }

  received(type: 'ping' | 'pong', nonce: bigint): void {
    if (type === 'pong') return this.#driver.feed({ type: 'pongReceived', nonce });
    this.receivedOther();
    this.#host.sendPing('pong', nonce);
  }

  /** Every message is a sign of life. */
  receivedOther(): void {
    this.#driver.feed({ type: 'messageReceived' });
  }

  /** Silence is noticed sooner while dials or connections use the tunnel. */
  setUsed(isUsed: boolean): void {
    if (isUsed === this.#isUsed) return;
    this.#isUsed = isUsed;
    this.#driver.feed({ type: 'useChanged', isUsed });
  }

  /** Asks for a sign of life now. */
  challenge(): void {
    this.#driver.feed({ type: 'challengeRequested' });
  }

  stop(): void {
    this.#driver.stop();
  }

  #perform(effect: LivenessEffect): void {
    switch (effect.type) {
      case 'sendPing':
        return this.#host.sendPing('ping', effect.nonce);
      case 'reportAlive':
        return this.#host.challengeAnswered?.();
      case 'declareDead':
        return this.#host.fellSilent(effect.silentMs);
    }
  }
}
