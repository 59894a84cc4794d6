import type { Liveness } from '@xylem/control';
import type { Host } from './host.ts';
import type { PingMessage } from './messages.ts';
import type { End } from './network.ts';

export interface PingListener {
  /** The other end answered a challenge. */
  answered(): void;
  /** The other end answers no more; the connection was reset. */
  silent(): void;
}

/** Whether the other end of a tunnel answers: the product's `Liveness`, with its messages simulated. */
export class Pings {
  readonly #end: End;
  readonly #host: Host;
  readonly #liveness: Liveness;
  readonly #listener: PingListener;

  constructor(end: End, host: Host, liveness: Liveness, listener: PingListener) {
    this.#end = end;
    this.#host = host;
    this.#liveness = liveness;
    this.#listener = listener;
  }

  nextTimeout(): number | undefined {
    return this.#liveness.nextTimeout();
  }

  timeout(): void {
    if ((this.#liveness.nextTimeout() ?? Infinity) <= this.#host.now) this.#handle({ type: 'timeout' });
  }

  received({ type, nonce }: PingMessage): void {
    if (type === 'ping') this.#end.send({ type: 'pong', nonce });
    else this.#handle({ type: 'pongReceived', nonce });
  }

  challenge(): void {
    this.#handle({ type: 'challengeRequested' });
  }

  #handle(event: Parameters<Liveness['handle']>[0]): void {
    this.#liveness.handle(event, this.#host.now);
    for (let effect = this.#liveness.pollEffect(); effect !== undefined; effect = this.#liveness.pollEffect()) {
      if (effect.type === 'sendPing') this.#end.send({ type: 'ping', nonce: effect.nonce });
      if (effect.type === 'reportAlive') this.#listener.answered();
      if (effect.type !== 'declareDead') continue;
      this.#end.reset();
      this.#listener.silent();
    }
  }
}
