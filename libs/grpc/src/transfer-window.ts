/** The maximum is HTTP/2's default flow control window. */
const WINDOW_BYTES = { min: 2_048, initial: 4_096, max: 65_536 } as const;
const QUEUE_DELAY_MS = 250;

/** How much bulk data may be in transit at once, so that other messages wait for about `QUEUE_DELAY_MS` behind it. */
export class TransferWindow {
  bytes: number = WINDOW_BYTES.initial;
  #shortestMs = Infinity;

  /** @param roundTripMs How long a full window took to be acknowledged. */
  adapt(roundTripMs: number): void {
    this.#shortestMs = Math.min(this.#shortestMs, roundTripMs);
    const factor = Math.min(2, (this.#shortestMs + QUEUE_DELAY_MS) / roundTripMs);
    this.bytes = Math.max(WINDOW_BYTES.min, Math.min(WINDOW_BYTES.max, Math.round(this.bytes * factor)));
  }
}
