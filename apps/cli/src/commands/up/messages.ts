import { appendFileSync, renameSync, statSync } from 'node:fs';
import { RateQuota, escapeUnprintable } from '@xylem/base';
import { showNotification } from '@xylem/platform/desktop';
import { formatDueRemedy } from '../../shared/background/status.ts';
import type { BackgroundStatus, DueStatus } from '../../shared/background/status.ts';

const MAX_LOG_BYTES = 1_048_576;
const MAX_RECENT = 10;
const MAX_CHARACTERS = 1_000;
/** Minimum interval between reports of the same message, because programs retry failed connections. */
const REPEAT_MS = 300_000;
const NOTIFICATIONS = { perSecond: 1 / 30, burst: 3 } as const;

/** Delivers the background client's messages to a log file, `xylem status` and desktop notifications. */
export class BackgroundMessages {
  readonly file: string;
  readonly #echo: (text: string) => void;
  readonly #notifications = new RateQuota(NOTIFICATIONS, 1);
  #recent: readonly { readonly time: string; readonly text: string; readonly reportedAtMs: number }[] = [];

  constructor(file: string, echo: (text: string) => void) {
    this.file = file;
    this.#echo = echo;
  }

  get recent(): BackgroundStatus['messages'] {
    return this.#recent.map(({ time, text }) => ({ time, text }));
  }

  log(text: string): void {
    const line = `${new Date().toISOString()} ${toOneLine(text)}\n`;
    this.#echo(line);
    try {
      const { size = 0 } = statSync(this.file, { throwIfNoEntry: false }) ?? {};
      if (size > MAX_LOG_BYTES) renameSync(this.file, `${this.file}.1`);
      appendFileSync(this.file, line, { mode: 0o600 });
    } catch {
      // A full disk must not stop connections. `xylem status` still has the recent messages.
    }
  }

  /** Reports a failure or a warning. `source` is a profile's name. */
  report(source: string, message: string): void {
    const text = `${source}: ${toOneLine(message)}`;
    const earlier = this.#recent.find((each) => each.text === text);
    const isRepeat = earlier !== undefined && Date.now() - earlier.reportedAtMs < REPEAT_MS;
    const entry = { time: new Date().toISOString(), text, reportedAtMs: isRepeat ? earlier.reportedAtMs : Date.now() };
    this.#recent = [...this.#recent.filter((each) => each !== earlier), entry].slice(-MAX_RECENT);
    if (isRepeat) return;
    this.log(text);
    if (this.#notifications.take('', performance.now()).kind === 'granted')
      void showNotification({ title: `Xylem (${source})`, text: toOneLine(message) });
  }

  /** Shows a notification that bypasses the rate limit for failures. The caller must limit its own rate. */
  announce(source: string, message: string): void {
    this.log(`${source}: ${message}`);
    void showNotification({ title: `Xylem (${source})`, text: toOneLine(message) });
  }

  /** Notifies the user that a login or a second factor is needed. */
  prompt(source: string, due: DueStatus): void {
    this.log(`${source}: ${due.reason}; run: ${due.command}`);
    const text = toOneLine(`${due.reason}; ${formatDueRemedy(due)}`);
    void showNotification({ title: `Xylem (${source})`, text, url: due.url, isPrompt: true });
  }
}

function toOneLine(text: string): string {
  return escapeUnprintable(
    text
      .trim()
      .replace(/^xylem: /, '')
      .replaceAll(/\s*\n\s*/g, ' ')
      .slice(0, MAX_CHARACTERS),
  );
}
