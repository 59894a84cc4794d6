/** The gateway's rules for session channels: a shell, a command or a subsystem such as SFTP (RFC 4254, 6). */
import { errorMessage } from '@xylem/base';
import type { Recording } from '../recordings/recording.ts';
import type { ChannelHooks, RequestVerdict } from './channel.ts';
import type { SshForward } from './forwarding.ts';
import type { SshMessageReader } from './messages.ts';
import type { NodeLogin } from './node-ssh.ts';

export interface SshSessionDeps {
  readonly node: Pick<NodeLogin, 'isRecorded' | 'record'>;
  /** Authorizes and audits a forward. */
  readonly allows: (forward: SshForward) => boolean;
  /** Ends the session with a message for the user. */
  readonly fail: (detail: string) => void;
}

const START_REQUESTS: ReadonlySet<string> = new Set(['shell', 'exec', 'subsystem']);
const FORWARD_REQUESTS: ReadonlyMap<string, 'agent' | 'x11'> = new Map([
  ['auth-agent-req@openssh.com', 'agent'],
  ['agent-req', 'agent'],
  ['x11-req', 'x11'],
]);
/** Requests that can neither start a program nor bypass session recording. */
const HARMLESS_REQUESTS: ReadonlySet<string> = new Set(['env', 'signal', 'break', 'eow@openssh.com']);
const TERMINAL_REQUIRED =
  'the policy requires sessions on this node to be recorded, so only terminals are allowed; use ssh -t, and the web UI for files';

/** Returns the hooks of a session on a node. Unrecorded sessions relay all requests except denied forwards. */
export function sessionHooks(deps: SshSessionDeps): ChannelHooks {
  const recorded = deps.node.isRecorded ? new RecordedSession(deps) : undefined;
  return {
    filter: (name, fields) => {
      const type = FORWARD_REQUESTS.get(name);
      if (type !== undefined) return deps.allows({ type }) ? 'relay' : 'refuse';
      return recorded?.filter(name, fields) ?? 'relay';
    },
    onOutput: (data) => recorded?.output(data),
    onOutputEnd: () => recorded?.end(),
  };
}

/** Returns the hooks of a session without a node, which calls `fail` when the client starts a program. */
export function failingSessionHooks(fail: () => void): ChannelHooks {
  return {
    filter: (name) => {
      if (START_REQUESTS.has(name)) fail();
      return 'accept';
    },
  };
}

/** Admits only terminals, and starts the recording before the node sees the request to run a program. */
class RecordedSession {
  readonly #deps: SshSessionDeps;
  /** Undefined until the client has requested a terminal. */
  #size: { readonly columns: number; readonly rows: number } | undefined;
  #recording: Recording | undefined;
  #isEnded = false;

  constructor(deps: SshSessionDeps) {
    this.#deps = deps;
  }

  filter(name: string, fields: SshMessageReader): RequestVerdict | Promise<RequestVerdict> {
    if (name === 'pty-req') {
      // Skip the terminal type.
      fields.bytes();
      this.#size = { columns: fields.uint32(), rows: fields.uint32() };
      return 'relay';
    }
    if (name === 'window-change' && this.#size !== undefined) {
      this.#size = { columns: fields.uint32(), rows: fields.uint32() };
      this.#recording?.resize(this.#size.columns, this.#size.rows);
      return 'relay';
    }
    if (START_REQUESTS.has(name)) return this.#start(name, name === 'exec' ? fields.bytes() : undefined);
    return HARMLESS_REQUESTS.has(name) ? 'relay' : 'refuse';
  }

  /** Returns a promise if the node's output must wait for the disk. */
  output(data: Buffer): Promise<unknown> | undefined {
    this.#recording?.output(data);
    return this.#recording?.needsDrain === true ? this.#recording.drained() : undefined;
  }

  end(): void {
    this.#isEnded = true;
    void this.#recording?.end();
  }

  async #start(name: string, command: Buffer | undefined): Promise<RequestVerdict> {
    const { node, fail } = this.#deps;
    try {
      if (this.#size === undefined || name === 'subsystem') throw new Error(TERMINAL_REQUIRED);
      if (this.#recording === undefined) {
        this.#recording = await node.record(this.#size);
        void this.#recording?.failed.then(fail);
      }
    } catch (error) {
      fail(errorMessage(error));
      return 'refuse';
    }
    if (command !== undefined)
      this.#recording?.output(Buffer.concat([Buffer.from('$ '), command, Buffer.from('\r\n')]));
    // A command runs only after it is written.
    const failure = await this.#recording?.drained();
    // The channel may have closed while the file was being created.
    if (this.#isEnded) this.end();
    return failure === undefined ? 'relay' : 'refuse';
  }
}
