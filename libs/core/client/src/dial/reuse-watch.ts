import timers from 'node:timers/promises';
import type { Lane } from '@xylem/connection';

const SILENT = 'the connection to the root proxy stopped responding';

export interface ReuseWatchOptions {
  /** Returns how long a reused lane may be silent before a new lane is opened. */
  readonly silentMs: () => number;
  /** Opens a lane by the same path as another, and adds it to the pool. */
  readonly openBeside: (lane: Lane) => Promise<void>;
  readonly listLanes: () => readonly Lane[];
}

/**
 * Detects reused lanes that a router or VPN has dropped without notice. Silence alone proves nothing, so a lane fails
 * only if a ping stays unanswered for twice as long as a later handshake takes. A slow link delays the handshake too,
 * and a slow node or agent does not delay the ping, which the root proxy answers.
 */
export class ReuseWatch {
  readonly #options: ReuseWatchOptions;
  /** Handshakes run one at a time, so that they add little to a congested link. */
  #handshakes = Promise.resolve();
  /** A ping that was sent before this time should have been answered. */
  #overdueBefore = -Infinity;

  constructor(options: ReuseWatchOptions) {
    this.#options = options;
  }

  /**
   * Calls `request`, which sends `open` on the lane and waits for the answer. Fails the lane if it proves to be dead.
   *
   * @param control The control lane, if `lane` is sealed.
   */
  async run<Result>(lane: Lane, request: () => Promise<Result>, control = lane): Promise<Result> {
    if (lane.use !== 'idle') return request();
    const sentAt = performance.now();
    const isSilent = (): boolean => lane.use === 'requesting' && lane.receivedAt < sentAt;
    if (control === lane) lane.ping();
    let isLate = false;
    const check = async (): Promise<void> => {
      isLate = true;
      if (!isSilent() || !control.peerAnswersPings) return;
      const pingedAt = control === lane ? sentAt : performance.now();
      if (control !== lane) control.ping();
      await timers.setTimeout(this.#options.silentMs() / 2, undefined, { ref: false });
      const isSuspect = (): boolean => lane.isOpen && isSilent() && control.receivedAt < pingedAt;
      await (this.#handshakes = this.#handshakes.then(() =>
        isSuspect() && this.#overdueBefore < pingedAt ? this.#timeHandshake(control) : undefined,
      ));
      if (isSuspect() && this.#overdueBefore >= pingedAt)
        for (const each of [lane, control]) each.fail('tunnel-lost', SILENT);
    };
    const timer = setTimeout(() => void check(), this.#options.silentMs() / 2);
    const result = await request().finally(() => clearTimeout(timer));
    if (!isLate || !isSilent()) return result;
    // Not even a heartbeat has arrived, so the node is not to blame. The next attempt must not take a lane that was
    // dropped together with this one.
    const idle = this.#options.listLanes().filter(({ use, receivedAt }) => use === 'idle' && receivedAt < sentAt);
    for (const each of [lane, ...idle]) each.fail('tunnel-lost', SILENT);
    return result;
  }

  async #timeHandshake(beside: Lane): Promise<void> {
    const startedAt = performance.now();
    try {
      await this.#options.openBeside(beside);
    } catch {
      // A new lane is no better, so the heartbeats decide.
      return;
    }
    await timers.setTimeout(performance.now() - startedAt, undefined, { ref: false });
    this.#overdueBefore = startedAt;
  }
}
