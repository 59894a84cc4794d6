import { errorMessage } from '@xylem/base';
import type { RecordedChannel } from '@xylem/policy';
import type { TerminalSize } from '@xylem/recordings';
import type { RequestVerdict } from './channel.ts';
import { DEFAULT_SIZE } from './connection-recordings.ts';
import type { ConnectionRecordings, RecordingUse } from './connection-recordings.ts';
import type { ForwardAuthorizer } from './forwarding.ts';
import type { SshMessageReader } from './messages.ts';
import { SftpObserver } from './sftp-observer.ts';

export interface RecordedSessionDeps {
  readonly recordings: ConnectionRecordings;
  readonly rules: Pick<ForwardAuthorizer, 'channelDenial' | 'openChannelDenial'>;
  /** Ends the session with a message for the user. */
  readonly fail: (detail: string) => void;
  /** Logs why a request was refused. */
  readonly report: (detail: string) => void;
}

export const START_REQUESTS: ReadonlySet<string> = new Set(['shell', 'exec', 'subsystem']);
/** Requests that can neither start a program nor bypass session recording. */
const HARMLESS_REQUESTS: ReadonlySet<string> = new Set(['env', 'signal', 'break', 'eow@openssh.com']);

/**
 * Records a session channel: a terminal's output, a command with the size of its streams, or SFTP file operations. The
 * `record` rules must allow this kind of session. The start of the session is stored before the node receives the
 * request.
 */
export class RecordedSession {
  readonly #deps: RecordedSessionDeps;
  /** Undefined until the client has requested a terminal. */
  #size: TerminalSize | undefined;
  /** Set by the request that starts the program. */
  #kind: RecordedChannel | undefined;
  #use: RecordingUse | undefined;
  #sftp: SftpObserver | undefined;
  #inputBytes = 0;
  #outputBytes = 0;
  #status: number | string | undefined;
  #isEnded = false;

  constructor(deps: RecordedSessionDeps) {
    this.#deps = deps;
  }

  /** The reason to close the session, if the policy no longer allows the session. */
  get denial(): string | undefined {
    return this.#kind && this.#deps.rules.openChannelDenial(this.#kind);
  }

  get isInputBlocked(): boolean {
    return this.#sftp?.isFull === true;
  }

  filter(name: string, fields: SshMessageReader): RequestVerdict | Promise<RequestVerdict> {
    if (name === 'pty-req' && this.#kind === undefined) {
      // Skip the terminal type.
      fields.string();
      this.#size = readSize(fields);
      return 'relay';
    }
    if (name === 'window-change' && this.#size !== undefined) {
      this.#size = readSize(fields);
      if (this.#kind === 'terminal') this.#use?.recording.resize(this.#size.columns, this.#size.rows);
      return 'relay';
    }
    if (!START_REQUESTS.has(name)) return HARMLESS_REQUESTS.has(name) ? 'relay' : 'refuse';
    // Allow only one start request. If the node refused the first, a second could start a kind of program that was
    // never authorized.
    if (this.#kind !== undefined) return 'refuse';
    return this.#start(name, name === 'shell' ? '' : fields.name());
  }

  /**
   * Records the client's data. Returns a promise if the client must wait for storage, and throws if the data cannot be
   * recorded.
   */
  input(data: Buffer, isStderr: boolean): Promise<unknown> | undefined {
    if (this.#isEnded) return undefined;
    // Refuse input that could bypass the recording: sshd buffers early data for the program, and passes on extended
    // data in some cases.
    if (this.#kind === undefined || isStderr)
      throw new Error('a recorded session cannot take input before its program has started, or on an extended stream');
    this.#sftp?.fromClient(data);
    this.#inputBytes += data.length;
    return this.#backlog();
  }

  /** Like `input`, for the node's data. */
  output(data: Buffer, isStderr: boolean): Promise<unknown> | undefined {
    if (this.#kind === 'terminal') this.#use?.recording.output(data);
    else if (!isStderr) this.#sftp?.fromServer(data);
    this.#outputBytes += data.length;
    return this.#backlog();
  }

  observeNode(name: string, fields: SshMessageReader): void {
    if (name === 'exit-status') this.#status = fields.uint32();
    else if (name === 'exit-signal') this.#status = fields.name();
  }

  end(): void {
    this.#isEnded = true;
    if (this.#use === undefined) return;
    const { recording, channel, release } = this.#use;
    this.#use = undefined;
    this.#sftp?.end();
    const streams = { inputBytes: this.#inputBytes, outputBytes: this.#outputBytes };
    recording.note({ kind: 'exit', channel, status: this.#status, ...(this.#kind === 'command' && { streams }) });
    release();
  }

  #backlog(): Promise<unknown> | undefined {
    return this.#use?.recording.needsDrain === true ? this.#use.recording.ready() : undefined;
  }

  async #start(name: string, text: string): Promise<RequestVerdict> {
    const { recordings, rules, fail, report } = this.#deps;
    const isSubsystem = name === 'subsystem';
    const hasTerminal = this.#size !== undefined && !isSubsystem;
    this.#kind = hasTerminal ? 'terminal' : isSubsystem && text === 'sftp' ? 'files' : 'command';
    try {
      const denial = rules.channelDenial(this.#kind);
      if (denial !== undefined) throw new Error(denial);
      this.#use = await recordings.use(hasTerminal ? this.#size : undefined, fail);
    } catch (error) {
      fail(errorMessage(error));
      return 'refuse';
    }
    const { recording, channel } = this.#use;
    if (this.#kind === 'files') this.#sftp = new SftpObserver((operation) => recording.note(operation), report);
    recording.note({ kind: 'command', channel, command: isSubsystem ? `(subsystem ${text})` : text, hasTerminal });
    // The channel may have closed while the recording was being started.
    if (this.#isEnded) this.end();
    if ((await recording.drained()) === undefined) return 'relay';
    fail(await recording.failed);
    return 'refuse';
  }
}

/**
 * Reads a terminal size. Zeros, which a client without a terminal sends (`ssh -tt` in a script), become the default
 * size.
 */
function readSize(fields: SshMessageReader): TerminalSize {
  return { columns: fields.uint32() || DEFAULT_SIZE.columns, rows: fields.uint32() || DEFAULT_SIZE.rows };
}
