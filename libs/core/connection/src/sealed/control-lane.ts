import type { carry } from '@xylem/wire';
import type { EndpointListener } from '../endpoint.ts';
import type { Lane } from '../lane.ts';
import type { ResetReason } from '../outcome.ts';

export type SealedControlMessage = NonNullable<carry.SealedControl['kind']>;

export interface ControlLaneListener {
  received(message: SealedControlMessage): void;
  /** Called when the peer has finished. No messages follow. */
  ended(): void;
  /** Called when the lane fails or is reset. No events follow. */
  lost(reason: ResetReason, detail: string): void;
}

/** Time allowed for both endpoints to finish before the lane is closed instead of reused. */
const FINISH_TIMEOUT_MS = 5_000;

/**
 * The ordinary lane on which a sealed lane was requested. It carries tickets, permits and reports, but no payload.
 *
 * The underlying lane treats this exchange as one connection without data, so heartbeats and resets work as usual and
 * the lane can be reused afterwards.
 */
export class ControlLane {
  /** Resolves when the lane is free for another dial, or closed. */
  readonly released: Promise<void>;
  readonly #lane: Lane;
  #isReleased = false;
  #hasFinished = false;
  #late: NodeJS.Timeout | undefined;

  constructor(lane: Lane) {
    this.#lane = lane;
    this.released = lane.done().then(() => {
      this.#isReleased = true;
      clearTimeout(this.#late);
    });
  }

  start(listener: ControlLaneListener): void {
    const lane = this.#lane;
    const events: EndpointListener = {
      read: () => lane.fail('protocol-error', 'unexpected user data on the connection that controls a sealed lane'),
      sealedControl: ({ kind }) => kind && listener.received(kind),
      ended: () => {
        listener.ended();
        lane.confirm(0, true);
      },
      lost: (reason, detail) => listener.lost(reason, detail),
      drained: ignore,
      flushed: ignore,
      confirmed: ignore,
    };
    lane.start(events);
  }

  send(kind: SealedControlMessage): void {
    if (!this.#hasFinished) this.#lane.send({ $case: 'sealedControl', value: { kind } });
  }

  /** Signals that this endpoint will send no more messages. The lane is released once the peer has finished too. */
  finish(): void {
    if (this.#hasFinished || !this.#lane.isOpen) return;
    this.#hasFinished = true;
    this.#late = setTimeout(() => this.#lane.close(), FINISH_TIMEOUT_MS).unref();
    this.#lane.end();
  }

  /** Closes the lane and sends the reason to the peer, unless the lane was already released. */
  reset(reason: ResetReason, detail: string): void {
    if (!this.#isReleased) this.#lane.reset(reason, detail);
  }
}

function ignore(): void {
  // A control lane has no payload, so it needs neither backpressure nor acknowledgements.
}
