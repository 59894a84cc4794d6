import { errorMessage, findExplanation } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { ShellSummary, TerminalServerMessage } from './messages.ts';
import type { Client, ClientChannel } from 'ssh2';
import type { WebSocket } from 'ws';
import type { HeldGrant } from '@xylem/proxy/routing/grants';
import { needsSecondFactor, NotConnectedError } from '@xylem/proxy/routing/in-process';
import { LoginNameRequiredError } from '../node-ssh.ts';
import type { NodeSshClient } from '../node-ssh.ts';
import type { TerminalSize } from '@xylem/recordings';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { scheduleLoginExpiry } from '@xylem/proxy/auth/principal';
import { BrowserLoginDialogue } from './login.ts';
import { Shell } from './shell.ts';
import { Viewer } from './viewer.ts';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';

const START_MS = 10_000;
/** Interval at which a viewer's permission is checked again. */
const RECHECK_MS = 5_000;
/** Maximum number of shells. Each holds 512 KiB of scrollback and an SSH connection. */
const MAX_SHELLS = 500;
const MAX_SHELLS_OF_USER = 32;
const TOO_MANY = 'Too many terminals are open. Close one of them first.';
/** Without a UTF-8 locale, most programs garble non-ASCII text. The node's own settings take precedence. */
const ENVIRONMENT = { LANG: 'C.UTF-8' };

const SHELL_ENDED = { kind: 'ended', detail: 'This shell has ended.' } as const;
const NOT_SHARED = { kind: 'ended', detail: 'This shell is not shared with you.' } as const;
const NO_LONGER_ALLOWED = { kind: 'ended', detail: 'The policy no longer allows you to watch this shell.' } as const;

/** Manages the shells of web terminal users on this root proxy. */
export class Terminals {
  readonly #proxy: string;
  readonly #ssh: NodeSshClient;
  readonly #gate: Pick<DialAuthorizer, 'mayDial' | 'epoch'>;
  readonly #shells = new Map<string, Shell>();
  /** The access token with which each shell was opened. */
  readonly #openers = new WeakMap<Shell, string>();

  constructor(proxy: string, ssh: NodeSshClient, gate: Pick<DialAuthorizer, 'mayDial' | 'epoch'>) {
    this.#proxy = proxy;
    this.#ssh = ssh;
    this.#gate = gate;
  }

  of(user: string): readonly ShellSummary[] {
    return [...this.#shells.values()].filter((shell) => shell.user === user).map((shell) => shell.describe());
  }

  /** Opens a shell on a node. Rejects if `authenticating` does. All other errors are sent to the browser. */
  async open(socket: WebSocket, target: Target, authenticating: Promise<UserPrincipal>): Promise<void> {
    const viewer = new Viewer(socket);
    const [start, principal] = await Promise.all([viewer.receive(['start'], START_MS), authenticating]);
    if (start === undefined) return socket.close();
    const dialogue = new BrowserLoginDialogue(viewer);
    try {
      const shell = await this.#connect(dialogue, target, principal, start.login, start);
      // Check the limit again, because other terminals may have opened during the login.
      if (this.#isFull(principal.user)) {
        shell.end(TOO_MANY);
        throw new Error(TOO_MANY);
      }
      this.#register(shell, principal.notAfterMs);
      this.#openers.set(shell, principal.token);
      shell.show(viewer, start);
    } catch (error) {
      if (error instanceof LoginNameRequiredError) viewer.send({ kind: 'login', login: '', problem: '' });
      // Show the node's login messages, which may explain the failure, as in "Your account has expired".
      if (viewer.isOpen && dialogue.output.length > 0) viewer.print(dialogue.output);
      viewer.end(describeFailure(error));
    }
  }

  /** Reattaches the owner to an existing shell. Rejects if `authenticating` does. */
  async resume(socket: WebSocket, id: string, authenticating: Promise<UserPrincipal>): Promise<void> {
    const viewer = new Viewer(socket);
    const [start, principal] = await Promise.all([viewer.receive(['start'], START_MS), authenticating]);
    if (start === undefined) return socket.close();
    const shell = this.#shells.get(id);
    if (shell?.user !== principal.user) return viewer.end(SHELL_ENDED);
    if (this.#openers.get(shell) === principal.token) return shell.show(viewer, start);
    try {
      assertTerminalAdmitted(shell.node);
      bindGrant(viewer, await this.#ssh.holdTakeoverGrant(shell.node, principal));
    } catch (error) {
      return viewer.end(describeFailure(error));
    }
    if (!this.#shells.has(id)) viewer.end(SHELL_ENDED);
    else if (viewer.isOpen) shell.show(viewer, start);
  }

  /**
   * Attaches a read-only viewer, who must also have access to the node. `authenticate` is called again periodically,
   * and this method rejects if any of those calls rejects.
   */
  async watch(socket: WebSocket, code: string, authenticate: () => Promise<UserPrincipal>): Promise<void> {
    const viewer = new Viewer(socket);
    const [start, principal] = await Promise.all([viewer.receive(['start'], START_MS), authenticate()]);
    const { user } = principal;
    if (start === undefined) return socket.close();
    const shell = [...this.#shells.values()].find(({ watchers }) => code !== '' && watchers.state.code === code);
    const mayWatch = (): boolean => shell !== undefined && this.#gate.mayDial({ user, ...shell.node.target });
    if (shell === undefined || !mayWatch()) return viewer.end(NOT_SHARED);
    let { epoch } = this.#gate;
    let held: HeldGrant;
    try {
      held = await this.#ssh.holdWatchGrant(shell.node, principal);
      bindGrant(viewer, held);
    } catch (error) {
      return viewer.end(isPolicyDenial(error) ? NOT_SHARED : describeFailure(error));
    }
    // Check again, because the owner may have stopped sharing during the wait for the agent's grant.
    if (!viewer.isOpen || shell.watchers.state.code !== code || !this.#shells.has(shell.id))
      return viewer.end(NOT_SHARED);
    shell.watchers.add(viewer, user);
    while (viewer.isOpen) {
      await new Promise((resolve) => setTimeout(resolve, RECHECK_MS).unref());
      const current = await authenticate();
      // An older agent does not report the end of a grant, so it is asked again after each policy change.
      const mustAsk = held.grant === undefined && epoch !== this.#gate.epoch;
      epoch = this.#gate.epoch;
      if (!mayWatch() || (mustAsk && !(await this.#confirmWatcher(shell, current)))) viewer.evict(NO_LONGER_ALLOWED);
    }
  }

  /**
   * Resolves to false if the agent refuses the viewer or is unreachable. As for any open session, an expired
   * second-factor verification does not count as a refusal.
   */
  #confirmWatcher(shell: Shell, principal: UserPrincipal): Promise<boolean> {
    return this.#ssh.holdWatchGrant(shell.node, principal).then((held) => {
      held.release();
      return true;
    }, needsSecondFactor);
  }

  #isFull(user: string): boolean {
    return this.#shells.size >= MAX_SHELLS || this.of(user).length >= MAX_SHELLS_OF_USER;
  }

  #register(shell: Shell, notAfterMs: number): void {
    this.#shells.set(shell.id, shell);
    const stop = scheduleLoginExpiry(notAfterMs, () => shell.end('Your session has expired. Sign in again.'));
    void shell.closed.then(() => {
      stop();
      this.#shells.delete(shell.id);
    });
  }

  async #connect(
    dialogue: BrowserLoginDialogue,
    target: Target,
    principal: UserPrincipal,
    wanted: string,
    size: TerminalSize,
  ): Promise<Shell> {
    const { user } = principal;
    if (this.#isFull(user)) throw new Error(TOO_MANY);
    const node = await this.#ssh.connect(target, principal, { login: wanted, path: 'terminal' }, dialogue);
    try {
      assertTerminalAdmitted(node);
      const recording = await node.record(size);
      const channel = await openShell(node.client, size).catch(async (error: unknown) => {
        await recording?.end();
        throw error;
      });
      return new Shell({ node, channel, proxy: this.#proxy, user, size, recording, banner: dialogue.output });
    } catch (error) {
      node.client.destroy();
      throw error;
    }
  }
}

/** Throws a user-facing error if a `record` rule does not allow terminals. */
function assertTerminalAdmitted({ isRecorded, forwards }: Shell['node']): void {
  const denial = isRecorded ? forwards.channelDenial('terminal') : undefined;
  if (denial !== undefined) throw new Error(denial);
}

/** Detaches a viewer when its grant ends, and releases the grant when the viewer leaves. */
function bindGrant(viewer: Viewer, held: HeldGrant): void {
  void held.ended.then((detail) => viewer.evict({ kind: 'ended', detail: `You were disconnected: ${detail}.` }));
  void viewer.closed.then(() => held.release());
}

function isPolicyDenial(error: unknown): boolean {
  return error instanceof NotConnectedError && error.outcome === 'denied' && !needsSecondFactor(error);
}

function describeFailure(error: unknown): TerminalServerMessage {
  const explanation = findExplanation(error);
  return {
    kind: 'ended',
    detail: errorMessage(error),
    ...(explanation && { explanation }),
    ...(needsSecondFactor(error) && { code: 'mfa-required' }),
  };
}

function openShell(client: Client, { columns, rows }: TerminalSize): Promise<ClientChannel> {
  const size = { term: 'xterm-256color', cols: columns, rows };
  return new Promise((resolve, reject) => {
    client.shell(size, { env: ENVIRONMENT }, (error, channel) => {
      if (error === undefined) resolve(channel);
      else reject(new Error(`Could not open a shell on the node: ${error.message}`));
    });
  });
}
