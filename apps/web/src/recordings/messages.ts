/** JSON messages of the session recording API. */

export interface KeptRecording {
  readonly id: string;
  readonly user: string;
  /** The user's name on the node. */
  readonly login: string;
  /** `web.berlin:22` */
  readonly address: string;
  /** Milliseconds since 1970. */
  readonly startedAtMs: number;
  readonly durationMs: number;
  readonly bytes: number;
  readonly isRunning: boolean;
}

/** A line of session output that matches a search. */
export interface FoundLine {
  /** Offset from the start of the recording. */
  readonly seconds: number;
  readonly text: string;
}

export interface FoundText {
  readonly recordings: readonly { readonly id: string; readonly lines: readonly FoundLine[] }[];
  /** False if the search stopped before it reached the oldest recording. */
  readonly isComplete: boolean;
}
