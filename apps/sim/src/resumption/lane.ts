import type { Endpoint, EndpointListener, ResetReason } from '@xylem/connection';
import type { Scheduler } from '@xylem/simulator';

type Delivery = (listener: EndpointListener) => void;

/** One end of a lane. It delivers in order after a fixed delay, until the lane is cut. */
export class SimulatedLane implements Endpoint {
  readonly #scheduler: Scheduler;
  readonly #delayMs: number;
  readonly #inFlight: Delivery[] = [];
  #peer: SimulatedLane = this;
  #listener: EndpointListener | undefined;
  /** Number of deliveries that have arrived before `start`. */
  #arrived = 0;
  #isCut = false;
  #isClosed = false;

  private constructor(scheduler: Scheduler, delayMs: number) {
    this.#scheduler = scheduler;
    this.#delayMs = delayMs;
  }

  static pair(scheduler: Scheduler, delayMs: number): readonly [user: SimulatedLane, agent: SimulatedLane] {
    const [user, agent] = [new SimulatedLane(scheduler, delayMs), new SimulatedLane(scheduler, delayMs)];
    [user.#peer, agent.#peer] = [agent, user];
    return [user, agent];
  }

  get isOpen(): boolean {
    return !this.#isCut && !this.#isClosed && !this.#peer.#isClosed;
  }

  /** Loses what is on the way to this end and everything later. This end learns of that after `noticeMs`. */
  cut(noticeMs: number): void {
    if (this.#isCut) return;
    this.#isCut = true;
    this.#inFlight.length = 0;
    this.#scheduler.after(noticeMs, () => {
      this.#inFlight.push((listener) => this.#lose(listener, 'tunnel-lost', 'the lane was cut'));
      this.#arrive();
    });
  }

  start(listener: EndpointListener): void {
    this.#listener = listener;
    this.#scheduler.after(0, () => this.#deliver());
  }

  write(pieces: readonly Buffer[]): boolean {
    const bytes = Buffer.concat(pieces);
    this.#send((listener) => listener.read(bytes));
    return true;
  }

  end(): void {
    this.#send((listener) => listener.ended());
  }

  confirm(bytes: number, hasEnd: boolean): void {
    this.#send((listener) => listener.confirmed(bytes, hasEnd));
  }

  reset(reason: ResetReason, detail: string): void {
    this.#send((listener) => this.#peer.#lose(listener, reason, detail));
    this.#isClosed = true;
  }

  pause(): void {
    // Simulated programs always read.
  }

  resume(): void {
    // Likewise.
  }

  #send(delivery: Delivery): void {
    const peer = this.#peer;
    if (this.#isClosed || peer.#isCut) return;
    peer.#inFlight.push(delivery);
    this.#scheduler.after(this.#delayMs, () => peer.#isCut || peer.#arrive());
  }

  #arrive(): void {
    this.#arrived += 1;
    this.#deliver();
  }

  #deliver(): void {
    for (; this.#arrived > 0 && this.#listener !== undefined && !this.#isClosed; this.#arrived -= 1)
      this.#inFlight.shift()?.(this.#listener);
  }

  #lose(listener: EndpointListener, reason: ResetReason, detail: string): void {
    this.#isClosed = true;
    listener.lost(reason, detail);
  }
}

/** Joins a standby channel to its lane. Unlike `Connection`, it uses no real timers. */
export function join(one: Endpoint, other: Endpoint): void {
  const towards = (target: Endpoint): EndpointListener => ({
    read: (piece) => void target.write([piece], piece.length),
    ended: () => target.end(),
    lost: (reason, detail) => target.reset(reason, detail),
    drained: () => undefined,
    flushed: () => undefined,
    confirmed: () => undefined,
  });
  one.start(towards(other));
  other.start(towards(one));
}
