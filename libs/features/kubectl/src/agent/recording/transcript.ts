import { decodeLosslessUtf8, parseJson } from '@xylem/base';
import type { SessionRecording } from '@xylem/recordings';
import * as z from 'zod';
import type { StreamName } from './frames.ts';
import type { SessionRequest } from './request.ts';

const MAX_STATUS_BYTES = 65_536;
const MAX_SIZE_CHARACTERS = 256;
const dimension = z.int().min(0).max(65_535);
/** A terminal size. The input is lowercased first, because Kubernetes matches these keys case-insensitively. */
const sizeSchema = z.object({ width: dimension, height: dimension });
const statusSchema = z.object({
  status: z.string(),
  message: z.string().optional(),
  details: z.object({ causes: z.array(z.object({ reason: z.string(), message: z.string() })) }).optional(),
});

/** Writes the streams of an exec or attach to its recording. The content of standard input is never written. */
export class SessionTranscript {
  readonly #recording: SessionRecording;
  readonly #hasTerminal: boolean;
  #inputBytes = 0;
  #outputBytes = 0;
  #size = '';
  #status: Buffer = Buffer.alloc(0);

  constructor(recording: SessionRecording, { channel, command }: SessionRequest) {
    this.#recording = recording;
    this.#hasTerminal = channel === 'terminal';
    recording.note({ kind: 'command', channel: 1, command, hasTerminal: this.#hasTerminal });
  }

  /** Throws if the data cannot be recorded. */
  fromClient(stream: StreamName, data: Buffer): void {
    if (stream === 'resize') return this.#resize(data);
    this.#inputBytes += data.length;
  }

  /** Throws if the data from the server cannot be recorded. */
  fromServer(stream: StreamName, data: Buffer): void {
    if (stream === 'error') {
      if (this.#status.length + data.length > MAX_STATUS_BYTES) throw new Error('the exit status is too long');
      this.#status = Buffer.concat([this.#status, data]);
      return;
    }
    if (this.#hasTerminal) this.#recording.output(data);
    this.#outputBytes += data.length;
  }

  /** @param cause Why the session never started, or why the agent closed it. */
  end(cause: string | undefined): void {
    const text = decodeLosslessUtf8(this.#status);
    const { data } = statusSchema.safeParse(parseJson(text));
    const code = data?.status === 'Success' ? '0' : data?.details?.causes.find(isExitCode)?.message;
    const status = code !== undefined && /^-?\d{1,10}$/.test(code) ? Number(code) : undefined;
    // Some failures, such as a missing program, have no exit status. Record their message as output, because the client
    // prints the message too.
    const failure = cause ?? (status === undefined ? (data?.message ?? text) : '');
    if (failure !== '') this.#recording.output(Buffer.from(`\r\n[error: ${JSON.stringify(failure)}]\r\n`));
    const streams = { inputBytes: this.#inputBytes, outputBytes: this.#outputBytes };
    this.#recording.note({ kind: 'exit', channel: 1, status, ...(!this.#hasTerminal && { streams }) });
    void this.#recording.end();
  }

  /** The stream is a sequence of flat JSON objects, which frames may split. */
  #resize(data: Buffer): void {
    const objects = (this.#size + data.toString('latin1').toLowerCase()).split('}');
    this.#size = objects.pop() ?? '';
    if (this.#size.length > MAX_SIZE_CHARACTERS) throw new Error('a terminal size is invalid');
    for (const object of objects) {
      const size = sizeSchema.safeParse(parseJson(`${object}}`)).data;
      if (size === undefined) throw new Error('a terminal size is invalid');
      if (this.#hasTerminal && size.width > 0 && size.height > 0) this.#recording.resize(size.width, size.height);
    }
  }
}

function isExitCode({ reason }: { readonly reason: string }): boolean {
  return reason === 'ExitCode';
}
