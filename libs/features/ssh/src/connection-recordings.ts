import type { RecordedActivity, SessionRecording, TerminalSize } from '@xylem/recordings';

/** A channel's use of a recording. */
export interface RecordingUse {
  readonly recording: SessionRecording;
  /** The channel's number within the connection, counted from 1. */
  readonly channel: number;
  readonly release: () => void;
}

export const DEFAULT_SIZE: TerminalSize = { columns: 80, rows: 24 };

/**
 * The recordings of one SSH connection. Its channels share one recording, because a tool such as Ansible opens hundreds
 * of channels. A terminal gets a separate recording if another terminal is already open, so that their screens do not
 * mix.
 */
export class ConnectionRecordings {
  readonly #start: (size: TerminalSize) => Promise<SessionRecording>;
  readonly #onFailed: () => void;
  #shared: Promise<SessionRecording> | undefined;
  /** The callbacks that close the open sessions of the shared recording. */
  readonly #sessions = new Set<(detail: string) => void>();
  #hasTerminal = false;
  #channels = 0;

  /** @param onFailed Called if the shared recording fails, after which the open forwards must be closed. */
  constructor(start: (size: TerminalSize) => Promise<SessionRecording>, onFailed: () => void) {
    this.#start = start;
    this.#onFailed = onFailed;
  }

  /**
   * Returns the recording for a new session channel. Rejects with a user-facing error.
   *
   * @param size The terminal's size, or undefined for a session without a terminal.
   * @param fail Closes the session if its recording fails.
   */
  async use(size: TerminalSize | undefined, fail: (detail: string) => void): Promise<RecordingUse> {
    this.#channels += 1;
    const channel = this.#channels;
    if (size !== undefined && this.#hasTerminal) {
      const recording = await this.#start(size);
      void recording.failed.then(fail);
      return { recording, channel, release: () => void recording.end() };
    }
    const isStarted = this.#shared !== undefined;
    const recording = await this.#getShared(size ?? DEFAULT_SIZE);
    this.#sessions.add(fail);
    const release = (): void => {
      this.#sessions.delete(fail);
      if (size !== undefined) this.#hasTerminal = false;
    };
    if (size === undefined) return { recording, channel, release };
    this.#hasTerminal = true;
    if (isStarted) recording.resize(size.columns, size.rows);
    return { recording, channel, release };
  }

  /** Records an activity that belongs to no session. Rejects like `use`. */
  async note(activity: RecordedActivity): Promise<void> {
    const recording = await this.#getShared(DEFAULT_SIZE);
    recording.note(activity);
    if (recording.needsDrain) await recording.ready();
  }

  end(): void {
    this.#shared?.then((recording) => recording.end()).catch(() => undefined);
  }

  #getShared(size: TerminalSize): Promise<SessionRecording> {
    this.#shared ??= this.#start(size).then(
      (recording) => {
        void recording.failed.then((detail) => this.#abandon(recording, detail));
        return recording;
      },
      (error: unknown) => {
        // Do not cache the failure, so that the next channel tries again.
        this.#shared = undefined;
        throw error;
      },
    );
    return this.#shared;
  }

  /**
   * Closes the channels of a failed recording. The connection may be a long-lived ControlMaster, so its next channel
   * starts a new recording.
   */
  #abandon(recording: SessionRecording, detail: string): void {
    this.#shared = undefined;
    for (const fail of this.#sessions) fail(detail);
    this.#onFailed();
    void recording.end();
  }
}
