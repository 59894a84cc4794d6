import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { setTimeout as delay, setImmediate as turnOver } from 'node:timers/promises';
import { messageOf, addressOf, portName, printable } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  Connection,
  DatagramSide,
  HeadedSide,
  IdleLanes,
  outcomeFromWire,
  readResumed,
  reasonFromWire,
  SocketSide,
  UsersEnd,
  openLane,
} from '@xylem/connection';
import type { DialOutcome, Lane, Resume, Side } from '@xylem/connection';
import { parseIdentity, verifyHostKey } from '@xylem/trust/pki';
import type { FileTlsSource } from '@xylem/trust/pki';
import { askForDial } from '@xylem/trust/tokens';
import type { WantedDial } from '@xylem/trust/tokens';
import type { carry } from '@xylem/wire';
import { assertLoggedIn, explained, learnNames, openIdentity, proxyTo, rootProxies } from './root-proxy-client.ts';
import type { ClientConfig } from './config.ts';
import { CommandError, STATUS, statusOf } from '../terminal/exit.ts';
import { warnOfEnd } from './login-expiry.ts';
import { knownNames, offer } from './name-cache.ts';
import { withProgress } from '../terminal/progress.ts';

/** The answer may take this much longer than the dial itself: the way there and back. */
const OUTCOME_MARGIN_MS = 5_000;
/** The signals that end a command. */
export const SIGNALS = ['SIGHUP', 'SIGINT', 'SIGTERM'] as const;
/** To go on with a connection over one other way. */
const RESUME_MS = 3_000;
/** The balancer may still choose the root proxy that was lost. */
const SILENT_MS = 200;
/** Before a dial that was lost is made again. */
const LOST_PAUSE_MS = 100;
/** A root proxy says something every 5 s. */
const LOOK_MS = 6_000;
const MOST_SILENT_LOOKS = 2;

/**
 * A user's way to nodes, for every command that carries connections. A dial takes a free lane, or opens one to the first root proxy that
 * answers. A connection whose root proxy is lost goes on through another one. After another login, new dials show the new certificate, and
 * open connections go on.
 */
export class Dialler {
  readonly #config: ClientConfig;
  readonly #tls: FileTlsSource;
  readonly #free = new IdleLanes();
  /** The root proxy at the other end of each lane. */
  readonly #entries = new WeakMap<Lane, string>();
  readonly #lanes = new Set<Lane>();
  readonly #carried = new Set<Connection>();
  readonly #looks = setInterval(() => this.#closeSilent(), LOOK_MS).unref();
  readonly #stopWarning: () => void;
  #isClosed = false;

  /**
   * Throws a CommandError when there is no login, or it has ended.
   *
   * @param note Told ten minutes before the login ends.
   */
  constructor(config: ClientConfig, note: (text: string) => void) {
    this.#config = config;
    this.#tls = openIdentity(config);
    this.#stopWarning = warnOfEnd(this.#tls, note);
  }

  /**
   * Resolves with the node's side when the node has accepted. Rejects with a CommandError whose status says why it has not. A dial whose way is
   * lost is made again: it has carried nothing yet.
   *
   * @param takeHostKey Of an SSH server: told its host key before the server says anything.
   */
  async dial(target: Target, takeHostKey?: (key: Buffer) => void): Promise<Side> {
    let giveUpAt = 0;
    for (;;) {
      try {
        return await this.#dialOnce(target, takeHostKey);
      } catch (error) {
        // It may take longer than a dial until a root proxy that has fallen silent is given up.
        if (error instanceof WayLostError) giveUpAt ||= performance.now() + this.#config.timeoutMs;
        // After a loss, an agent or a root proxy that cannot be reached may be back in a moment.
        const mayPass = error instanceof CommandError && error.status === STATUS.unavailable;
        if (!mayPass || performance.now() > giveUpAt) throw error;
        await delay(LOST_PAUSE_MS);
      }
    }
  }

  async #dialOnce(target: Target, takeHostKey?: (key: Buffer) => void): Promise<Side> {
    assertLoggedIn(this.#tls);
    const lane = this.#free.take() ?? (await withProgress('connecting to a root proxy', this.#open()));
    const userRequest = this.#sign(lane, target);
    userRequest.wantsHostKey = takeHostKey !== undefined;
    const { timeoutMs } = this.#config;
    lane.send({ $case: 'open', value: { target, hops: 0, traceparent: '', timeoutMs, user: '', userRequest } });
    const answer = await withProgress(`connecting to ${addressOf(target)}`, lane.next(timeoutMs + OUTCOME_MARGIN_MS));
    if (answer?.$case === 'reset') throw turnedAway(answer.value);
    const told = answer?.$case === 'outcome' ? answer.value : undefined;
    const outcome: DialOutcome = (told && outcomeFromWire(told.code)) ?? (lane.isOpen ? 'timed-out' : 'tunnel-lost');
    if (outcome === 'connected') {
      this.#freeAfterwards(lane);
      const side = new UsersEnd(lane, this.#resume(target, userRequest, told?.via.at(-1) ?? ''));
      return takeHostKey === undefined ? side : this.#headOf(side, target, userRequest, takeHostKey);
    }
    if (told === undefined) lane.close();
    else this.#free.put(lane);
    const detail = told === undefined || told.detail === '' ? '' : `: ${printable(told.detail)}`;
    const hint = MAY_BE_MISTYPED.has(outcome) ? await this.#hint(target, outcome, takeHostKey !== undefined) : '';
    const Failure = outcome === 'tunnel-lost' ? WayLostError : CommandError;
    throw new Failure(statusOf(outcome), `${addressOf(target)} ${OUTCOME_TEXT[outcome]}${detail}${hint}`);
  }

  /**
   * Rejects with a CommandError when no root proxy answers, or the root cluster knows no such node or port: then it offers the names or ports that were meant,
   * perhaps. The first dial takes the lane that this has opened.
   */
  async check(target: Target): Promise<void> {
    const name = nodeName(target);
    this.#free.put(this.#free.take() ?? (await withProgress('connecting to a root proxy', this.#open())));
    const { nodes, ports } = await learnNames(this.#config);
    const offered = ports.get(name);
    if (offered !== undefined && (target.port === 0 || offered.includes(target.port))) return;
    const problem =
      offered === undefined
        ? `${name} is no node that you may reach now${offer(name, nodes, 'xylem ls')}`
        : `${name} offers port ${offered.map(portName).join(', ')}, not ${portName(target.port)}; its agent's leaf-agent.yaml says what it offers`;
    throw new CommandError(STATUS.noHost, problem);
  }

  async #hint(target: Target, outcome: DialOutcome, isSsh: boolean): Promise<string> {
    const { nodes, ports } = await learnNames(this.#config).catch(() => knownNames(this.#config.identityDir));
    const name = nodeName(target);
    const [port, ...more] = ports.get(name) ?? [];
    if (port === undefined || port === target.port || more.includes(target.port)) return offer(name, nodes, 'xylem ls');
    if (isSsh && more.length === 0) return `; try: xylem ssh -p ${port} ${name}`;
    // The root proxy's `no-such-node` lists the ports already.
    return outcome === 'no-such-node' ? '' : `; ${name} offers port ${[port, ...more].map(portName).join(', ')}`;
  }

  /** Carries bytes between the socket and the node that `dial` reached, or datagrams. */
  carry(node: Side, socket: Duplex | DatagramSide): Connection {
    const connection = new Connection(socket instanceof DatagramSide ? socket : new SocketSide(socket), node);
    this.#carried.add(connection);
    void connection.closed.then(() => this.#carried.delete(connection));
    return connection;
  }

  /** A connection to a node that ends in this process instead of at a socket. */
  async open(target: Target): Promise<Duplex> {
    const node = await this.dial(target);
    const [near, far] = duplexPair();
    near.once('close', () => far.destroy());
    far.once('close', () => near.destroy());
    this.carry(node, far);
    return near;
  }

  /**
   * Waits for a signal that is to end this process, and resets all connections. Without a word their nodes would wait two minutes for the user.
   */
  async interruption(): Promise<NodeJS.Signals> {
    const signal = await new Promise<NodeJS.Signals>((resolve) => {
      for (const each of SIGNALS) process.once(each, resolve);
    });
    for (const connection of this.#carried) connection.abort('cancelled', 'the user ended it');
    await turnOver();
    return signal;
  }

  /** Opens no more lanes. Open connections go on, until they lose theirs. */
  close(): void {
    this.#isClosed = true;
    this.#stopWarning();
    clearInterval(this.#looks);
    this.#free.close();
    this.#tls.close();
  }

  async #open(silentMs?: number): Promise<Lane> {
    const { domain, root, timeoutMs } = this.#config;
    const address = rootProxies(this.#config);
    const options = { address, proxy: proxyTo(root[0] ?? ''), tls: this.#tls, serverName: domain, timeoutMs };
    const { lane, peer } = await openLane({ ...options, silentMs }).catch((error: unknown) => {
      throw explained(error);
    });
    // The first heartbeat tells the root proxy that more will follow.
    lane.beat();
    this.#lanes.add(lane);
    void lane.closed.then(() => this.#lanes.delete(lane));
    const identity = parseIdentity(peer.uris, domain);
    this.#entries.set(lane, identity.kind === 'proxy' ? identity.proxy : '');
    return lane;
  }

  #freeAfterwards(lane: Lane): void {
    void lane.done().then(() => this.#free.put(lane));
  }

  /** A root proxy that is frozen, or behind a line that was cut, closes nothing. */
  #closeSilent(): void {
    for (const lane of this.#lanes) {
      if (lane.countSilence() >= MOST_SILENT_LOOKS) lane.fail('tunnel-lost', 'the root proxy has fallen silent');
      else lane.beat();
    }
  }

  /** Asks the agent, through any root proxy, to go on with a connection that has lost its lane. */
  #resume(target: Target, { signature }: carry.UserRequest, agent: string): Resume {
    const connection = signature?.nonce ?? Buffer.alloc(0);
    return async ({ attempt, receivedBytes }) => {
      if (this.#isClosed) return { kind: 'over', reason: 'cancelled', detail: 'the command has ended' };
      try {
        assertLoggedIn(this.#tls);
        const lane = this.#free.take() ?? (await this.#open(SILENT_MS));
        const userRequest = this.#sign(lane, target, { connection, attempt });
        const resume = { connection, agent, attempt, receivedBytes: BigInt(receivedBytes) };
        const open = { target, hops: 0, traceparent: '', timeoutMs: RESUME_MS, user: '', userRequest, resume };
        lane.send({ $case: 'open', value: open });
        const answer = await lane.next(2 * RESUME_MS);
        const resumed = readResumed(lane, answer);
        if (resumed.kind === 'connected') this.#freeAfterwards(lane);
        else lane.close();
        return resumed;
      } catch (error) {
        const detail = messageOf(error);
        const isOver = error instanceof CommandError && error.status === STATUS.denied;
        return isOver ? { kind: 'over', reason: 'denied', detail } : { kind: 'no-way', detail };
      }
    };
  }

  #headOf(lane: Side, target: Target, { signature }: carry.UserRequest, take: (key: Buffer) => void): Side {
    const vouched = { ...target, nonce: signature?.nonce ?? new Uint8Array() };
    return new HeadedSide(lane, (message) => {
      const key = verifyHostKey(message, this.#tls.current().ca, this.#config.domain, vouched);
      if (typeof key === 'string') return key;
      take(key);
      return undefined;
    });
  }

  /** The user's signature for this dial through this root proxy. */
  #sign(lane: Lane, target: Target, resumes?: WantedDial['resumes']): carry.UserRequest {
    const entry = this.#entries.get(lane) ?? '';
    const asked = askForDial(this.#tls.current(), this.#config.domain, entry, { ...target, resumes });
    if (typeof asked !== 'string') return asked;
    this.#free.put(lane);
    throw new CommandError(STATUS.denied, `${asked}; log in: xylem login`);
  }
}

/** A root proxy or a tunnel was lost before the node's answer came. */
class WayLostError extends CommandError {}

/** Without a rule for a name, the policy denies it before anything is looked up. */
const MAY_BE_MISTYPED: ReadonlySet<DialOutcome> = new Set(['no-such-node', 'no-such-leaf', 'denied', 'leaf-offline']);

/** What a root proxy says that does not serve this dial: the login was ended elsewhere, or it is about to stop. */
function turnedAway({ reason, detail }: carry.Reset): CommandError {
  const text = `the root proxy refuses: ${printable(detail)}`;
  const told = reasonFromWire(reason);
  if (told === 'denied') return new CommandError(STATUS.denied, `${text}; log in again: xylem login`);
  const Failure = told === 'tunnel-lost' ? WayLostError : CommandError;
  return new Failure(STATUS.unavailable, text);
}

function nodeName({ node, leaf }: Target): string {
  return `${node}.${leaf}`;
}

const OUTCOME_TEXT = {
  connected: 'connected',
  refused: 'refused the connection',
  'timed-out': 'did not answer in time',
  denied: 'may not be dialled',
  'no-such-node': 'is not offered',
  'no-such-leaf': 'belongs to no known leaf cluster',
  'leaf-offline': 'cannot be reached',
  invalid: 'is not a valid request',
  overloaded: 'cannot be dialled now',
  unreachable: 'is unreachable from its agent',
  'tunnel-lost': 'was being dialled when the tunnel was lost',
} as const;
