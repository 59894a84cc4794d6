import { randomBytes } from 'node:crypto';
import type { AccessEnd } from '@xylem/api';
import { RECHECK_MS } from '../../index.ts';
import type { ShellSummary, HopLatency } from './messages.ts';
import type { ClientChannel, Client } from 'ssh2';
import { now } from '@xylem/proxy/clock';
import type { SessionRecording, TerminalSize } from '@xylem/recordings';
import { describeClosedConnection } from '../closed-connection.ts';
import type { NodeLogin } from '../node-ssh.ts';
import type { Viewer } from './viewer.ts';
import { Watchers } from './watchers.ts';

/** How long a detached shell waits for its user to reconnect, for example after a reload. */
const DETACHED_MS = 10 * 60_000;
/** Resizes are throttled, because browsers report every step of a drag and nodes do not acknowledge them. */
const RESIZE_MS = 50;

export interface ShellDeps {
  readonly node: NodeLogin;
  readonly channel: ClientChannel;
  readonly proxy: string;
  readonly user: string;
  readonly size: TerminalSize;
  /** Undefined if the policy does not require recording. */
  readonly recording: SessionRecording | undefined;
  /** The node's login banner, which is shown before the shell's output. */
  readonly banner: Buffer;
}

/** A shell on a node. It survives browser disconnects. */
export class Shell {
  readonly id = randomBytes(16).toString('base64url');
  readonly user: string;
  readonly closed: Promise<void>;
  readonly #deps: ShellDeps;
  readonly #openedAt = now();
  readonly #history = new ScrollbackBuffer();
  readonly watchers: Watchers;
  #size: TerminalSize;
  #resizeTimer: NodeJS.Timeout | undefined;
  #viewer: Viewer | undefined;
  /** The reasons for which the node's output is not being read. */
  readonly #waitingFor = new Set<'browser' | 'disk'>();
  #detachTimer: NodeJS.Timeout | undefined;
  /** Why the shell exited. Undefined if the connection closed before the node reported an exit status. */
  #status: string | undefined;
  /** Set while the user's temporary access is about to end. */
  #accessEnd: AccessEnd | undefined;

  constructor(deps: ShellDeps) {
    const { node, channel, user, recording } = deps;
    const { client, login, address } = node;
    this.#deps = deps;
    this.user = user;
    const { columns, rows } = deps.size;
    this.#size = { columns, rows };
    this.watchers = new Watchers({
      describe: () => ({ user, login, address, ...this.#size }),
      replay: () => this.#history.replay(),
      onChange: () => this.#viewer?.send({ kind: 'shared', ...this.watchers.state }),
    });
    this.#history.add(deps.banner);
    channel.on('data', (chunk: Buffer) => this.#print(chunk));
    channel.on('drain', () => this.#viewer?.hold(false));
    // A server may send stderr separately even on a terminal. Unread stderr data would use up the channel's window.
    channel.stderr.on('data', (chunk: Buffer) => this.#print(chunk));
    channel.on('exit', (code: number | null, signal?: string) => {
      if (code === null) this.#status = `The shell was ended by ${signal?.replace(/^SIGSIG@.*/, '') || 'a signal'}.`;
      else this.#status = `The shell has ended${code === 0 ? '' : ` with status ${code}`}.`;
    });
    channel.once('close', node.end);
    node.watchAccess(({ kind, end }) => {
      this.#accessEnd = kind === 'ending' ? end : undefined;
      this.#viewer?.send({ kind: 'expiring', ...(this.#accessEnd && { end: this.#accessEnd }) });
    });
    void recording?.failed.then((detail) => this.end(detail));
    const recheck = node.isRecorded ? setInterval(() => this.#endUnlessAdmitted(), RECHECK_MS).unref() : undefined;
    this.closed = new Promise((resolve) => {
      client.once('close', () => {
        clearInterval(recheck);
        clearTimeout(this.#detachTimer);
        clearTimeout(this.#resizeTimer);
        // Flush the output that was buffered for a slow browser. Each read emits a `data` event.
        while (channel.readableLength > 0 && channel.read() !== null);
        void recording?.end();
        const detail = this.#status ?? describeClosedConnection(node.denial());
        this.#viewer?.end({ kind: 'ended', detail });
        this.watchers.end(detail);
        resolve();
      });
    });
  }

  get node(): NodeLogin {
    return this.#deps.node;
  }

  describe(): ShellSummary {
    const { proxy, node } = this.#deps;
    const { login, logins, address, isRecorded } = node;
    return { proxy, id: this.id, login, logins, address, isRecorded, ageMs: Math.round(now() - this.#openedAt) };
  }

  /** Attaches a browser with the given terminal size. A previously attached browser is notified and detached. */
  show(viewer: Viewer, size: TerminalSize): void {
    const { channel, node, proxy } = this.#deps;
    clearTimeout(this.#detachTimer);
    this.#viewer?.end({ kind: 'moved' });
    this.#viewer = viewer;
    viewer.listener = {
      typed: (bytes) => viewer.hold(!channel.write(bytes)),
      resized: (columns, rows) => this.#resizeSoon({ columns, rows }),
      shared: (isShared) => this.watchers.share(isShared),
      caughtUp: () => this.#setPaused(false),
      gone: () => this.#detach(),
      closed: () => this.end('The terminal was closed.'),
    };
    viewer.send({ kind: 'open', ...this.describe() });
    const earlier = this.#history.replay();
    if (earlier.length > 0) viewer.print(earlier);
    viewer.send({ kind: 'shared', ...this.watchers.state });
    if (this.#accessEnd !== undefined) viewer.send({ kind: 'expiring', end: this.#accessEnd });
    this.#setPaused(false);
    this.#resize(size);
    void reportLatency(viewer, proxy, node);
  }

  end(detail: string): void {
    this.#status = detail;
    this.#deps.node.client.destroy();
  }

  /**
   * Ends the shell if a `record` rule's `channels` no longer allow terminals. The root proxy must check this, because
   * the agent's grant ignores `channels`.
   */
  #endUnlessAdmitted(): void {
    const denial = this.node.forwards.openChannelDenial('terminal');
    if (denial !== undefined) this.end(describeClosedConnection(denial));
  }

  #resizeSoon(size: TerminalSize): void {
    clearTimeout(this.#resizeTimer);
    this.#resizeTimer = setTimeout(() => this.#resize(size), RESIZE_MS);
  }

  #resize({ columns, rows }: TerminalSize): void {
    if (columns === this.#size.columns && rows === this.#size.rows) return;
    this.#size = { columns, rows };
    this.#deps.channel.setWindow(rows, columns, 0, 0);
    this.#deps.recording?.resize(columns, rows);
    this.watchers.resized();
  }

  #print(chunk: Buffer): void {
    this.#history.add(chunk);
    this.watchers.print(chunk);
    const { recording } = this.#deps;
    recording?.output(chunk);
    if (recording?.needsDrain === true && !this.#waitingFor.has('disk')) {
      this.#setPaused(true, 'disk');
      void recording.ready().then(() => this.#setPaused(false, 'disk'));
    }
    if (this.#viewer?.print(chunk) === false) this.#setPaused(true);
  }

  #setPaused(isPaused: boolean, reason: 'browser' | 'disk' = 'browser'): void {
    if (isPaused) this.#waitingFor.add(reason);
    else this.#waitingFor.delete(reason);
    for (const output of [this.#deps.channel, this.#deps.channel.stderr]) {
      if (this.#waitingFor.size > 0) output.pause();
      else output.resume();
    }
  }

  /** Detaches the browser and leaves the shell running. */
  #detach(): void {
    this.#viewer = undefined;
    this.#setPaused(false);
    this.#detachTimer = setTimeout(
      () => this.end('The shell was closed because no browser reconnected to it in time.'),
      DETACHED_MS,
    );
  }
}

const LATENCY_INTERVAL_MS = 5_000;

/** Periodically reports the latency of each hop to the attached browser. */
async function reportLatency(viewer: Viewer, proxy: string, node: NodeLogin): Promise<void> {
  while (viewer.isOpen) {
    // Measure the tunnel concurrently with the other hops.
    node.tunnel()?.challenge();
    const [browserMs, nodeMs] = await Promise.all([viewer.delay(), measureRoundTrip(node.client)]);
    if (browserMs === undefined || nodeMs === undefined || !viewer.isOpen) return;
    viewer.send({ kind: 'delay', legs: [{ to: proxy, ms: browserMs }, ...legsTo(node, nodeMs)] });
    await new Promise((resolve) => setTimeout(resolve, LATENCY_INTERVAL_MS).unref());
  }
}

/** Splits the round-trip time to the node into its hops. */
function legsTo({ address, tunnel }: NodeLogin, nodeMs: number): readonly HopLatency[] {
  const to = address.replace(/:22$/, '');
  const { hello, roundTripMs } = tunnel() ?? {};
  if (hello === undefined || roundTripMs === undefined) return [{ to, ms: nodeMs }];
  // Cap the agent's share at the total, because the two were measured at different times.
  const agentLeg = { to: hello.agent, ms: Math.min(roundTripMs, nodeMs) };
  return [agentLeg, { to, ms: nodeMs - agentLeg.ms }];
}

/** Measures the round-trip time to the SSH server. Resolves to undefined if the connection is lost. */
function measureRoundTrip(client: Client): Promise<number | undefined> {
  const sent = now();
  return new Promise((resolve) => {
    const lost = (): void => resolve(undefined);
    client.once('close', lost);
    try {
      // Cancelling a nonexistent forward gets an immediate response, which serves as a ping.
      client.unforwardIn('', 0, () => {
        client.off('close', lost);
        resolve(now() - sent);
      });
    } catch {
      lost();
    }
  });
}

/** Scrollback size: a few hundred screens, enough to restore the terminal after a reload. */
const MAX_BYTES = 524_288;
/** Matches private terminal modes such as the alternate screen (`ESC [ ? 1049 h`) and mouse reporting. */
const MODES = /\u001b\[\?(\d{1,4}(?:;\d{1,4}){0,15})([hl])/g;
/** Chunks below this size are merged, because a malicious node could force one allocation per byte. */
const SMALL_BYTES = 4_096;

/** Stores the most recent output of a shell, so that a newly attached browser can redraw it. */
export class ScrollbackBuffer {
  #chunks: Buffer[] = [];
  #bytes = 0;
  /**
   * Terminal modes that were enabled by output that has since been discarded. The set is bounded, because mode numbers
   * have at most four digits.
   */
  readonly #modes = new Set<string>();

  add(chunk: Buffer): void {
    const last = this.#chunks.at(-1);
    if (last === undefined || last.length + chunk.length > SMALL_BYTES) this.#chunks.push(chunk);
    else this.#chunks.splice(-1, 1, Buffer.concat([last, chunk]));
    this.#bytes += chunk.length;
    while (this.#bytes > MAX_BYTES) this.#dropOldest();
  }

  /** Returns the output that restores the stored state on an empty terminal. */
  replay(): Buffer {
    const modes = [...this.#modes].map((mode) => `\u001b[?${mode}h`).join('');
    return Buffer.concat([Buffer.from(modes), ...this.#chunks]);
  }

  #dropOldest(): void {
    const first = this.#chunks.shift() ?? Buffer.alloc(0);
    this.#bytes -= first.length;
    for (const [, modes = '', onOrOff] of first.toString('latin1').matchAll(MODES)) {
      for (const mode of modes.split(';')) {
        if (onOrOff === 'h') this.#modes.add(mode);
        else this.#modes.delete(mode);
      }
    }
  }
}
