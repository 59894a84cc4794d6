import { errorMessage } from '@xylem/base';
import type { DueStatus } from '../../shared/background/status.ts';

const POLL_MS = 250;
const MAX_WAITING = 1_000;
/** How long the notification is delayed, so that it can include the URL for approval in a browser. */
const LINK_MS = 3_000;

/** The ways to answer a prompt, which are added to its status once the registry has supplied them. */
export type PromptOffer = Partial<Pick<DueStatus, 'url' | 'code' | 'command'>>;

export interface PromptOptions extends Pick<DueStatus, 'kind' | 'reason' | 'command'> {
  /** After this time, the next connection starts a new prompt. */
  readonly lifetimeMs: number;
  /** Reports whether any process has stored the new login or second factor in the identity directory. */
  readonly isAnswered: () => boolean;
  /** Collects an answer from the browser until `signal` aborts. */
  readonly askInBrowser: (offer: (offer: PromptOffer) => void, signal: AbortSignal) => Promise<void>;
  readonly announce: (due: DueStatus) => void;
  readonly log: (text: string) => void;
}

/** One request to the user for a login or a second factor, which all connections that need it share. */
export class PendingPrompt {
  readonly #options: PromptOptions;
  readonly #waiting = new Set<(isAnswered: boolean) => void>();
  readonly #ended = new AbortController();
  readonly #poll = setInterval(() => this.check(), POLL_MS);
  readonly #expiresAtMs: number;
  #announcement: NodeJS.Timeout | undefined = setTimeout(() => this.#announce(), LINK_MS);
  #offer: PromptOffer = {};

  constructor(options: PromptOptions) {
    this.#options = options;
    this.#expiresAtMs = Date.now() + options.lifetimeMs;
    void this.#askInBrowser();
  }

  get isOpen(): boolean {
    return !this.#ended.signal.aborted;
  }

  get status(): DueStatus {
    const { kind, reason, command } = this.#options;
    return { kind, reason, command, ...this.#offer, waitingConnections: this.#waiting.size };
  }

  /** Resolves with true when the user answers, and with false after `waitMs` or when the prompt ends. */
  wait(waitMs: number): Promise<boolean> {
    if (!this.isOpen || this.#waiting.size >= MAX_WAITING) return Promise.resolve(false);
    return new Promise((resolve) => {
      const settle = (isAnswered: boolean): void => {
        clearTimeout(timer);
        this.#waiting.delete(settle);
        resolve(isAnswered);
      };
      const timer = setTimeout(settle, waitMs, false);
      this.#waiting.add(settle);
    });
  }

  /** Ends the prompt if it has been answered or has expired. */
  check(): void {
    if (!this.isOpen) return;
    const isAnswered = this.#options.isAnswered();
    if (isAnswered || Date.now() > this.#expiresAtMs) this.close(isAnswered);
  }

  close(isAnswered = false): void {
    this.#ended.abort();
    clearInterval(this.#poll);
    clearTimeout(this.#announcement);
    for (const settle of this.#waiting) settle(isAnswered);
  }

  async #askInBrowser(): Promise<void> {
    const offer = (offered: PromptOffer): void => {
      this.#offer = offered;
      this.#announce();
    };
    try {
      await this.#options.askInBrowser(offer, this.#ended.signal);
    } catch (error) {
      if (this.isOpen) this.#options.log(`approval in the browser failed: ${errorMessage(error)}`);
      this.#offer = {};
    }
    this.check();
    this.#announce();
  }

  #announce(): void {
    if (this.#announcement !== undefined && this.isOpen) this.#options.announce(this.status);
    clearTimeout(this.#announcement);
    this.#announcement = undefined;
  }
}
