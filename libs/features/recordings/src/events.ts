/** The activities that a session records besides terminal output: commands, exits, file operations and forwards. */
import { escapeUnprintable } from '@xylem/base';

export const RECORDING_NOTICE = 'xylem: this session is recorded\n';

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export interface FileOperation {
  readonly kind: 'file';
  readonly operation: string;
  readonly path: string;
  /** The second path of a rename, link or copy. */
  readonly to?: string;
  readonly bytes?: number;
  /** `unknown` if the session ended before the server answered. */
  readonly outcome: 'done' | 'failed' | 'unknown';
}

/**
 * A recorded action. `channel` distinguishes the concurrent commands of one connection. Strings are decoded with
 * `decodeLosslessUtf8`.
 */
export type RecordedActivity =
  | { readonly kind: 'command'; readonly channel: number; readonly command: string; readonly hasTerminal: boolean }
  | {
      readonly kind: 'exit';
      readonly channel: number;
      /** The exit status or the name of the signal. Absent if the channel closed without one. */
      readonly status?: number | string | undefined;
      /** Absent for terminal sessions. The input is not hashed, because a hash lets readers guess a password in it. */
      readonly streams?: { readonly inputBytes: number; readonly outputBytes: number };
    }
  | FileOperation
  | { readonly kind: 'forward'; readonly type: string; readonly address: string };

/**
 * A recording in progress. Nothing is omitted: the session waits if storage is slow, and is closed if recording fails.
 */
export interface SessionRecording {
  readonly id: string;
  /** Resolves to a user-facing message if recording fails, after which the session must be closed. */
  readonly failed: Promise<string>;
  /** Whether the storage is behind, so that the session must pause until `ready` resolves. */
  readonly needsDrain: boolean;
  /** Resolves when the session may continue, or to the error if recording has failed. */
  ready(): Promise<Error | undefined>;
  /** Resolves when everything so far is stored, or to the error if recording has failed. */
  drained(): Promise<Error | undefined>;
  output(bytes: Buffer): void;
  resize(columns: number, rows: number): void;
  note(activity: RecordedActivity): void;
  /**
   * Records database statements. `output` is their display text and `record` their structured form, both from a
   * StatementWriter.
   */
  statements(output: string, record: string): void;
  /** Ends the recording, and resolves when it has been stored or abandoned. Never rejects. */
  end(): Promise<void>;
}

/** Maximum length of a string in an `x-activity` event. The recorded terminal output contains the untruncated text. */
const MAX_FIELD_CHARACTERS = 2_048;

/** Returns the data of an `x-activity` event. */
export function formatActivityLine(activity: RecordedActivity): string {
  return JSON.stringify(activity, (_key, value: unknown) =>
    typeof value === 'string' && value.length > MAX_FIELD_CHARACTERS
      ? `${value.slice(0, MAX_FIELD_CHARACTERS)}…`
      : value,
  );
}

/**
 * Formats an activity as terminal output, so that the activity appears in any player and in searches. Control
 * characters are escaped, so that a command cannot erase itself from the screen.
 *
 * @param isRaw Leaves commands and paths as they were sent.
 */
export function describeActivity(activity: RecordedActivity, isRaw = false): string {
  const bracket = (text: string): string => `[${isRaw ? text : escapeUnprintable(text)}]\r\n`;
  switch (activity.kind) {
    case 'command': {
      const { command } = activity;
      if (command === '') return '';
      return `$ ${isRaw ? command : command.split('\n').map(escapeUnprintable).join('\r\n')}\r\n`;
    }
    case 'exit': {
      const { status = 'unknown', streams } = activity;
      if (streams === undefined) return '';
      const input = streams.inputBytes === 0 ? '' : `, input ${streams.inputBytes} bytes`;
      return bracket(`exit status ${status}${input}, output ${streams.outputBytes} bytes`);
    }
    case 'file': {
      const { operation, path, to, bytes, outcome } = activity;
      const details = [...(bytes === undefined ? [] : [`${bytes} bytes`]), ...(outcome === 'done' ? [] : [outcome])];
      return bracket([`${operation} ${path}${to === undefined ? '' : ` to ${to}`}`, ...details].join(', '));
    }
    case 'forward':
      return bracket(`forward ${activity.type} ${activity.address}`.trim());
  }
}
