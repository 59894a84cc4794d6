import type { Clock, Instant } from './time.ts';

interface Timeout {
  readonly type: 'timeout';
}

/** A state machine without I/O, fed with events and the time. */
export interface Core<Event, Effect> {
  handle(event: Event | Timeout, now: Instant): void;
  pollEffect(): Effect | undefined;
  nextTimeout(): Instant | undefined;
}

/**
 * Runs one core: feeds it, performs its effects in order, wakes it at its deadline. Events that come while effects are
 * performed wait their turn, so that the core never sees one in the middle of another.
 */
export class Driver<Event, Effect> {
  readonly #core: Core<Event, Effect>;
  readonly #clock: Clock;
  readonly #perform: (effect: Effect) => void;
  readonly #settled: (() => void) | undefined;
  readonly #waiting: (Event | Timeout)[] = [];
  #wakeAt: Instant | undefined;
  #cancelWake: (() => void) | undefined;
  #busy = false;
  #stopped = false;

  /** @param settled Called when every event that has come was handled, and every effect performed. */
  constructor(core: Core<Event, Effect>, clock: Clock, perform: (effect: Effect) => void, settled?: () => void) {
    this.#core = core;
    this.#clock = clock;
    this.#perform = perform;
    this.#settled = settled;
  }

  /** Performs the effects that the core has from its beginning. */
  start(): void {
    this.#run();
  }

  feed(event: Event | Timeout): void {
    if (this.#stopped) return;
    this.#waiting.push(event);
    if (!this.#busy) this.#run();
  }

  /** No event is handled any more. */
  stop(): void {
    this.#stopped = true;
    this.#cancelWake?.();
  }

  #run(): void {
    this.#busy = true;
    try {
      this.#drain();
      for (let event = this.#waiting.shift(); event !== undefined && !this.#stopped; event = this.#waiting.shift()) {
        this.#core.handle(event, this.#clock.now());
        this.#drain();
      }
    } finally {
      this.#busy = false;
    }
    if (this.#stopped) return;
    this.#sleepUntil(this.#core.nextTimeout());
    this.#settled?.();
  }

  #drain(): void {
    for (let effect = this.#core.pollEffect(); effect !== undefined; effect = this.#core.pollEffect())
      this.#perform(effect);
  }

  #sleepUntil(at: Instant | undefined): void {
    if (at === this.#wakeAt) return;
    this.#cancelWake?.();
    this.#wakeAt = at;
    this.#cancelWake = at === undefined ? undefined : this.#clock.at(at, () => this.#wake());
  }

  #wake(): void {
    this.#wakeAt = undefined;
    this.feed({ type: 'timeout' });
  }
}
