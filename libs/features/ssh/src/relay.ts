import { assert, errorMessage } from '@xylem/base';
import type { SessionRecording, TerminalSize } from '@xylem/recordings';
import { RelayedChannel } from './channel.ts';
import type { ChannelHooks } from './channel.ts';
import { ConnectionRecordings } from './connection-recordings.ts';
import { formatForwardAddress, isNodeLoopback } from './forwarding.ts';
import type { ForwardAuthorizer, SshForward } from './forwarding.ts';
import type { NodeConnection } from './login.ts';
import {
  describeTinyPackets,
  MIN_SSH_PACKET_BYTES,
  OpenFailure,
  readChannelOpen,
  SshMessage,
  SshMessageReader,
} from './messages.ts';
import type { ChannelOpen } from './messages.ts';
import { RecordedSession } from './recorded-session.ts';
import { failingSessionHooks, sessionHooks } from './session.ts';
import { expectGlobalReply } from './ssh2-internals/requests.ts';
import { closeWhenStalled } from './stalled.ts';
import type { SshTransport } from './transport.ts';

export interface RelayedLogin extends NodeConnection {
  readonly user: string;
  readonly forwards: Pick<
    ForwardAuthorizer,
    'authorize' | 'refuseSshServer' | 'isAllowed' | 'mustClose' | 'channelDenial' | 'openChannelDenial'
  >;
  /** Returns why the connection was closed, if the user's access was withdrawn or has expired. */
  readonly denial: () => string | undefined;
  /** Calls `show` with each message for the user, such as a warning that the access ends soon. */
  readonly watchNotices?: (show: (text: string) => void) => void;
  /** Whether the policy requires sessions on `client` to be recorded. */
  readonly isRecorded: boolean;
  /**
   * Starts a recording, or resolves to undefined if no recording is required. If the promise rejects, the caller must
   * close the session and show the error's message to the user.
   */
  readonly record: (size: TerminalSize) => Promise<SessionRecording | undefined>;
}

export interface SshRelayDeps {
  readonly client: SshTransport;
  /** The login on the node, or a user-facing reason why there is none. */
  readonly node: RelayedLogin | string;
  /**
   * Serves a `direct-tcpip` channel with a dial through an agent. Rejects with a user-facing error. Returns undefined if
   * `host` does not name a node.
   *
   * @param request The message that opens the channel.
   */
  readonly dial: (host: string, port: number, request: Buffer) => Promise<void> | undefined;
  /** Closes the client's connection, with a user-facing cause if there is one. */
  readonly end: (cause?: string) => void;
}

interface Entry {
  readonly channel: RelayedChannel;
  /** Undefined for a session. */
  readonly forward: SshForward | undefined;
  readonly recorded?: RecordedSession | undefined;
}

/**
 * The first number for relayed channels. ssh2 numbers its own channels (the dials) from 0, so the two never collide.
 */
const FIRST_CHANNEL_ID = 2 ** 30;
/** Maximum sessions per connection. OpenSSH allows 10 by default. */
const MAX_SESSIONS = 64;
const MAX_CHANNELS = 1_024;
const MAX_PENDING_REQUESTS = 1_024;
const SSH_GREETING = Buffer.from('SSH-');
const MIB = 1_048_576;
/** Time allowed for the client to read the rest of its channels after the node has disconnected. */
const FLUSH_MS = 60_000;
/** Interval at which open forwards and recorded sessions are checked against the policy. */
export const RECHECK_MS = 2_000;
/** Maps each channel type that a node may open to the forward that the client must have requested first. */
const NODE_CHANNELS: ReadonlyMap<string, SshForward['type']> = new Map([
  ['auth-agent@openssh.com', 'agent'],
  ['agent-connect', 'agent'],
  ['x11', 'x11'],
  ['forwarded-tcpip', 'remote'],
  ['forwarded-streamlocal@openssh.com', 'remote-socket'],
]);
/** Global requests that need no authorization. Unknown ones are refused, because they might start a forward. */
const HARMLESS_REQUESTS: ReadonlySet<string> = new Set([
  'cancel-tcpip-forward',
  'cancel-streamlocal-forward@openssh.com',
  'no-more-sessions@openssh.com',
]);

/** Relays the connection protocol (RFC 4254) between an authenticated client and its node, message by message. */
export class SshRelay {
  readonly #deps: SshRelayDeps;
  readonly #node: RelayedLogin | undefined;
  readonly #recordings: ConnectionRecordings | undefined;
  readonly #channels = new Map<number, Entry>();
  #nextId = FIRST_CHANNEL_ID;
  /** The forwards that the client has requested and the policy has allowed, by type. */
  readonly #requested = new Map<SshForward['type'], SshForward>();
  /** Replies to the client's global requests, in order. `data` is false for a failure, and undefined while pending. */
  readonly #replies: { data: Buffer | false | undefined }[] = [];
  /** Resumes reading from a client that had too many unanswered global requests. */
  #onReplied: (() => void) | undefined;
  #isNodeClosed = false;
  #flushTimer: NodeJS.Timeout | undefined;

  constructor(deps: SshRelayDeps) {
    this.#deps = deps;
    const node = typeof deps.node === 'string' ? undefined : deps.node;
    this.#node = node;
    if (node?.isRecorded !== true) return;
    const start = async (size: TerminalSize): Promise<SessionRecording> => {
      const recording = await node.record(size);
      assert(recording !== undefined, 'a recorded login did not start a recording');
      return recording;
    };
    this.#recordings = new ConnectionRecordings(start, () => this.#recordingFailed());
  }

  /** Why the node's connection was closed, if the user should know. */
  get #nodeCause(): string | undefined {
    const fault = this.#node?.transport.abortCause;
    return this.#node?.denial() ?? (fault && `the connection was closed, because of the node's SSH server: ${fault}`);
  }

  /** Takes over the connection protocol of both transports until the client disconnects. */
  start(): void {
    const { client, node } = this.#deps;
    client.onMessage = (payload) => this.#fromClient(payload);
    const recheck = setInterval(() => this.#closeDenied(), RECHECK_MS).unref();
    client.stream.once('close', () => {
      clearInterval(recheck);
      for (const { channel } of this.#channels.values()) channel.disconnected(client);
      for (const { channel } of this.#channels.values()) channel.close();
      clearTimeout(this.#flushTimer);
      for (const { recorded } of this.#channels.values()) recorded?.end();
      this.#recordings?.end();
    });
    if (typeof node === 'string') return;
    const { transport } = node;
    transport.onMessage = (payload) => this.#fromNode(node, payload);
    node.watchNotices?.((text) => this.#showNotice(text));
    client.throttle(transport, MIB);
    // The limit exceeds OpenSSH's window, so that one upload to an unreachable node cannot block client keepalives.
    transport.throttle(client, 4 * MIB);
    closeWhenStalled(transport.stream, node.user, () =>
      client.abort('too many clients have stopped reading their output, and yours is one of them'),
    );
    if (transport.stream.destroyed) setImmediate(() => this.#nodeClosed(transport));
    else transport.stream.once('close', () => this.#nodeClosed(transport));
  }

  #fromClient(payload: Buffer): boolean {
    if (payload[0] === SshMessage.GLOBAL_REQUEST) this.#globalRequest(new SshMessageReader(payload));
    else if (payload[0] === SshMessage.CHANNEL_OPEN) this.#openFromClient(payload);
    else return this.#toChannel(this.#deps.client, payload);
    return true;
  }

  #fromNode(node: RelayedLogin, payload: Buffer): boolean {
    if (payload[0] !== SshMessage.CHANNEL_OPEN) return this.#toChannel(node.transport, payload);
    const fields = new SshMessageReader(payload);
    const open = readChannelOpen(fields);
    const type = NODE_CHANNELS.get(open.type);
    let forward = type === undefined ? undefined : this.#requested.get(type);
    if (forward?.type === 'remote') forward = { type: 'remote', host: fields.name(), port: fields.uint32() };
    if (forward === undefined || !node.forwards.isAllowed(forward))
      refuse(node.transport, open, OpenFailure.PROHIBITED, 'this forward was not requested or is not allowed');
    else if (open.packetBytes < MIN_SSH_PACKET_BYTES)
      refuseAtLimit(node.transport, open, describeTinyPackets(open.packetBytes));
    else this.#open(open, node.transport, this.#deps.client, { forward }, {});
    return true;
  }

  /** Returns false if the message is not for a relayed channel. */
  #toChannel(from: SshTransport, payload: Buffer): boolean {
    const type = payload[0] ?? 0;
    if (type <= SshMessage.CHANNEL_OPEN || type > SshMessage.CHANNEL_FAILURE) return false;
    const id = payload.readUInt32BE(1);
    this.#channels.get(id)?.channel.receive(from, payload);
    return id >= FIRST_CHANNEL_ID;
  }

  #openFromClient(payload: Buffer): void {
    const { client } = this.#deps;
    const fields = new SshMessageReader(payload);
    const open = readChannelOpen(fields);
    if (open.packetBytes < MIN_SSH_PACKET_BYTES)
      return refuseAtLimit(client, open, describeTinyPackets(open.packetBytes));
    try {
      this.#openByType(open, fields, payload);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      refuseAtLimit(client, open, error.message);
    }
  }

  #openByType(open: ChannelOpen, fields: SshMessageReader, payload: Buffer): void {
    const { client } = this.#deps;
    switch (open.type) {
      case 'session':
        return this.#openSession(open);
      case 'direct-tcpip':
        return this.#openTcp(open, fields.name(), fields.uint32(), payload);
      case 'direct-streamlocal@openssh.com':
        return this.#openForward(open, { type: 'local-socket', path: fields.name() }, (...why) =>
          refuse(client, open, ...why),
        );
      default:
        // Refuse all other types, including tun@openssh.com, whose packets could reach any address.
        return refuse(client, open, OpenFailure.UNKNOWN_TYPE, 'the SSH gateway does not relay this type of channel');
    }
  }

  #countSessions(): number {
    return [...this.#channels.values()].filter(({ forward }) => forward === undefined).length;
  }

  #openSession(open: ChannelOpen): void {
    const { client, node } = this.#deps;
    if (this.#countSessions() >= MAX_SESSIONS)
      return refuseAtLimit(client, open, `too many sessions (limit ${MAX_SESSIONS})`);
    const report = (detail: string): void => client.report(detail);
    const fail = (detail: string): void => {
      report(`closed a channel of type session: ${detail}`);
      channel?.fail(detail);
    };
    const allows = (forward: SshForward): boolean => this.#request(forward);
    const [recordings, rules] = [this.#recordings, this.#node?.forwards];
    const recorded = recordings && rules && new RecordedSession({ recordings, rules, fail, report });
    const hooks = typeof node === 'string' ? failingSessionHooks(() => fail(node)) : sessionHooks(allows, recorded);
    const showsNotices = this.#node?.watchNotices !== undefined;
    const entry = { forward: undefined, recorded };
    const channel = this.#open(open, client, this.#node?.transport, entry, { ...hooks, showsNotices });
  }

  /**
   * Serves `-L`, `-D`, `-W` and `-J`. A node name is dialled through its agent. A loopback address is forwarded through
   * the node's SSH server; if that fails, the same port of the node is dialled through the agent.
   */
  #openTcp(open: ChannelOpen, host: string, port: number, payload: Buffer): void {
    const { client, dial } = this.#deps;
    const isLoopback = isNodeLoopback(host);
    const dialling = isLoopback ? undefined : dial(host, port, payload);
    if (dialling !== undefined) {
      dialling.catch((error: unknown) => refuse(client, open, OpenFailure.CONNECT_FAILED, errorMessage(error)));
      return;
    }
    this.#openForward(open, { type: 'local', host, port }, (reason, description) => {
      const fallback = isLoopback ? dial(host, port, payload) : undefined;
      if (fallback === undefined) refuse(client, open, reason, description);
      else fallback.catch(() => refuse(client, open, reason, description));
    });
  }

  #openForward(open: ChannelOpen, forward: SshForward, onRefused: (reason: number, description: string) => void): void {
    const { client, node } = this.#deps;
    if (typeof node === 'string') return onRefused(OpenFailure.CONNECT_FAILED, node);
    const denial = this.#authorize(node, forward);
    if (denial !== undefined) return onRefused(OpenFailure.PROHIBITED, denial);
    // A forward to an SSH server would bypass the recording. Recognize such a server by its greeting, because the port
    // numbers on the node's loopback interface may differ from those in the policy.
    let isChecked = !node.isRecorded;
    const onOutput = (data: Buffer): undefined => {
      if (!isChecked && data.subarray(0, SSH_GREETING.length).equals(SSH_GREETING)) {
        client.send(SshMessage.DEBUG, true, `xylem: forward denied: ${node.forwards.refuseSshServer(forward)}`, '');
        channel?.close();
      }
      isChecked = true;
    };
    const channel = this.#open(open, client, node.transport, { forward }, { onRefused, onOutput });
  }

  #open(
    open: ChannelOpen,
    opener: SshTransport,
    acceptor: SshTransport | undefined,
    entry: Omit<Entry, 'channel'>,
    hooks: ChannelHooks,
  ): RelayedChannel | undefined {
    if (this.#isNodeClosed || this.#channels.size >= MAX_CHANNELS) {
      const why = this.#isNodeClosed ? 'the node closed the connection' : `too many channels (limit ${MAX_CHANNELS})`;
      refuseAtLimit(opener, open, why);
      return undefined;
    }
    const id = this.#nextId;
    this.#nextId += 1;
    const onClosed = (): void => {
      this.#channels.delete(id);
      if (this.#isNodeClosed && this.#channels.size === 0) this.#deps.end(this.#nodeCause);
    };
    const channel = new RelayedChannel({ ...hooks, id, open, opener, acceptor, onClosed });
    this.#channels.set(id, { ...entry, channel });
    return channel;
  }

  /** Authorizes, audits and records a forward. The client's data waits until the recording has started. */
  #authorize(node: RelayedLogin, forward: SshForward): string | undefined {
    const denial = node.forwards.authorize(forward);
    const { client, end } = this.#deps;
    if (denial !== undefined) client.report(`refused a forward: ${denial}`);
    if (denial !== undefined || this.#recordings === undefined) return denial;
    const noted = this.#recordings.note({
      kind: 'forward',
      type: forward.type,
      address: formatForwardAddress(forward),
    });
    const onFailed = (error: unknown): void => {
      client.report(`refused a forward: ${errorMessage(error)}`);
      this.#recordingFailed();
      // A client without a session has no stderr channel, so the only message that it shows is the reason for a
      // disconnect.
      if (this.#countSessions() === 0) end(errorMessage(error));
      else this.#showNotice(`forward denied: ${errorMessage(error)}`);
    };
    client.holdUntil(noted.catch(onFailed));
    return undefined;
  }

  /** Closes all forwards. Sessions are left to close themselves, so that they show the error to the user. */
  #recordingFailed(): void {
    this.#requested.clear();
    for (const { channel, forward } of this.#channels.values()) if (forward !== undefined) channel.close();
  }

  /** Authorizes a forward whose channels the node will open. Returns true if it is allowed. */
  #request(forward: SshForward): boolean {
    const { client, node } = this.#deps;
    const denial = typeof node === 'string' ? node : this.#authorize(node, forward);
    if (denial === undefined) this.#requested.set(forward.type, forward);
    // A refusal has no field for a reason, so send the reason as a debug message, which `ssh -v` prints.
    else client.send(SshMessage.DEBUG, true, `xylem: forward denied: ${denial}`, '');
    return denial === undefined;
  }

  #globalRequest(fields: SshMessageReader): void {
    const [name, wantsReply, rest] = [fields.name(), fields.boolean(), fields.rest()];
    const forward = readRemoteForward(name, fields);
    const isAllowed = forward === undefined ? HARMLESS_REQUESTS.has(name) : this.#request(forward);
    const node = isAllowed && !this.#isNodeClosed ? this.#node : undefined;
    node?.transport.send(SshMessage.GLOBAL_REQUEST, name, wantsReply, rest);
    if (!wantsReply) return;
    const reply: { data: Buffer | false | undefined } = { data: node === undefined ? false : undefined };
    // Pausing the client cannot deadlock: replies to global requests need no channel window, so they still arrive.
    if (this.#replies.push(reply) >= MAX_PENDING_REQUESTS)
      this.#deps.client.holdUntil(new Promise<void>((resolve) => (this.#onReplied = resolve)));
    if (node === undefined) return this.#sendReplies();
    expectGlobalReply(node.client, (data) => {
      reply.data = data;
      this.#sendReplies();
    });
  }

  #sendReplies(): void {
    for (let data = this.#replies[0]?.data; data !== undefined; data = this.#replies[0]?.data) {
      this.#replies.shift();
      this.#onReplied?.();
      if (data === false) this.#deps.client.send(SshMessage.REQUEST_FAILURE);
      else this.#deps.client.send(SshMessage.REQUEST_SUCCESS, data);
    }
  }

  /**
   * Shows a message in every session. A client without a session has no stderr, and prints the debug message only with
   * `ssh -v`.
   */
  #showNotice(text: string): void {
    this.#deps.client.send(SshMessage.DEBUG, true, `xylem: ${text}`, '');
    for (const { channel } of this.#channels.values()) channel.notify(text);
  }

  #closeDenied(): void {
    for (const { channel, forward, recorded } of this.#channels.values()) {
      const denial = recorded?.denial;
      if (denial !== undefined) channel.fail(denial);
      else if (forward !== undefined && this.#node?.forwards.mustClose(forward) === true) channel.close();
    }
  }

  /** Waits for the client to close its channels, because ssh discards buffered output when it is disconnected. */
  #nodeClosed(transport: SshTransport): void {
    const { client, end } = this.#deps;
    if (client.stream.destroyed) return;
    this.#isNodeClosed = true;
    const cause = this.#nodeCause;
    if (this.#channels.size === 0) return end(cause);
    this.#flushTimer = setTimeout(() => end(cause), FLUSH_MS);
    for (const { channel } of this.#channels.values()) channel.disconnected(transport, cause);
  }
}

/** Returns the remote forward (`ssh -R`) that a global request asks for, or undefined for any other request. */
function readRemoteForward(name: string, fields: SshMessageReader): SshForward | undefined {
  if (name === 'tcpip-forward') return { type: 'remote', host: fields.name(), port: fields.uint32() };
  return name === 'streamlocal-forward@openssh.com' ? { type: 'remote-socket', path: fields.name() } : undefined;
}

function refuse(opener: SshTransport, { sender }: ChannelOpen, reason: number, description: string): void {
  opener.send(SshMessage.CHANNEL_OPEN_FAILURE, sender, reason, description, '');
}

function refuseAtLimit(opener: SshTransport, open: ChannelOpen, description: string): void {
  opener.report(`refused a channel: ${description}`);
  refuse(opener, open, OpenFailure.RESOURCE_SHORTAGE, description);
}
