import { ResumableConnections } from '../resumable/resumable-connections.ts';
import { ResumableEndpoint } from '../resumable/resumable-endpoint.ts';
import { ReplayBuffer } from '../resumable/replay-buffer.ts';
import type { ResetReason } from '../outcome.ts';
import type { Endpoint, EndpointListener } from '../endpoint.ts';

/** Factories for the components of both ends, which tests replace to inject bugs. */
export interface ResumeComponents {
  readonly Ledger: typeof ReplayBuffer;
  readonly Connections: typeof ResumableConnections;
}

export const PRODUCTION_COMPONENTS: ResumeComponents = { Ledger: ReplayBuffer, Connections: ResumableConnections };

type Message =
  | { readonly kind: 'payload'; readonly bytes: Buffer }
  | { readonly kind: 'end' }
  | { readonly kind: 'confirmed'; readonly bytes: number; readonly hasEnd: boolean }
  | { readonly kind: 'reset'; readonly reason: ResetReason; readonly detail: string };

const MAX_IN_FLIGHT = 4_000;
const OWNER = 'user/alice';
const ID = 'nonce';
/** Longer than the timeout of any detached connection. */
const GIVEN_UP_MS = 130_000;

/** One end of a simulated lane, with the messages in flight to it. */
class WireEnd implements Endpoint {
  readonly #say: (violation: string) => void;
  far: WireEnd | undefined;
  arriving: Message[] = [];
  listener: EndpointListener | undefined;
  isPaused = false;
  /** Whether the lane has failed. Messages in flight may still arrive before the failure is reported. */
  isCut = false;
  #isOver = false;
  #isFree = false;
  #isFull = false;
  #ends = { sent: false, received: false, confirmed: false, heard: false };

  constructor(say: (violation: string) => void) {
    this.#say = say;
  }

  get isOpen(): boolean {
    return !this.#isOver;
  }

  get hasNews(): boolean {
    return this.listener !== undefined && !this.#isOver && (this.isCut || (this.arriving.length > 0 && !this.isPaused));
  }

  start(listener: EndpointListener): void {
    this.listener = listener;
  }

  write(pieces: readonly Buffer[], length: number): boolean {
    const bytes = Buffer.concat(pieces);
    if (bytes.length !== length) this.#say('a write of another length than it says');
    this.#send({ kind: 'payload', bytes });
    const waiting =
      this.far?.arriving.reduce((sum, one) => sum + (one.kind === 'payload' ? one.bytes.length : 0), 0) ?? 0;
    this.#isFull = waiting > MAX_IN_FLIGHT;
    return !this.#isFull;
  }

  end(): void {
    if (this.#ends.sent) this.#say('a second end on one lane');
    this.#ends.sent = true;
    this.#send({ kind: 'end' });
  }

  confirm(bytes: number, hasEnd: boolean): void {
    this.#send({ kind: 'confirmed', bytes, hasEnd });
    this.#ends.confirmed ||= hasEnd;
    this.#freeAfterBothEnds();
  }

  reset(reason: ResetReason, detail: string): void {
    if (this.#isOver) return;
    this.#send({ kind: 'reset', reason, detail });
    this.#isOver = true;
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  /** Delivers the next message, or reports the failure after the last one. */
  deliver(): void {
    const message = this.isPaused ? undefined : this.arriving.shift();
    const { listener, far } = this;
    if (listener === undefined) return;
    if (far !== undefined && far.#isFull && !far.#isOver) {
      far.#isFull = false;
      far.listener?.drained();
    }
    switch (message?.kind) {
      case undefined:
        return this.#lose(listener, 'tunnel-lost', 'cut');
      case 'payload':
        return listener.read(message.bytes);
      case 'end':
        this.#ends.received = true;
        return listener.ended();
      case 'confirmed':
        this.#ends.heard ||= message.hasEnd;
        this.#freeAfterBothEnds();
        return listener.confirmed(message.bytes, message.hasEnd);
      case 'reset':
        return this.#lose(listener, message.reason, message.detail);
    }
  }

  #lose(listener: EndpointListener, reason: ResetReason, detail: string): void {
    this.#isOver = true;
    listener.lost(reason, detail);
  }

  #send(message: Message): void {
    if (this.#isFree || (this.far !== undefined && this.far.#isFree && !this.isCut))
      this.#say(`${message.kind} on a lane that serves the next connection`);
    if (!this.#isOver && !this.isCut) this.far?.arriving.push(message);
  }

  #freeAfterBothEnds(): void {
    const { sent, received, confirmed, heard } = this.#ends;
    if (!sent || !received || !confirmed || !heard) return;
    this.#isOver = true;
    this.#isFree = true;
    this.listener = undefined;
  }
}

/** A simulated application that writes numbered bytes and verifies those it receives. */
class Program implements EndpointListener {
  readonly side: Endpoint;
  readonly #name: string;
  readonly #total: number;
  readonly #say: (violation: string) => void;
  sentBytes = 0;
  receivedBytes = 0;
  hasEnded = false;
  hasHeardEnd = false;
  hasFlushed = false;
  lostBy: ResetReason | undefined;
  isHeldBack = false;

  constructor(name: string, side: Endpoint, total: number, say: (violation: string) => void) {
    this.#name = name;
    this.side = side;
    this.#total = total;
    this.#say = say;
  }

  get isOver(): boolean {
    return this.lostBy !== undefined || (this.hasHeardEnd && this.hasFlushed);
  }

  get isIdle(): boolean {
    return this.isOver || this.isHeldBack || this.hasEnded;
  }

  writeSome(size: number): void {
    const length = Math.min(size, this.#total - this.sentBytes);
    if (length === 0) {
      this.hasEnded = true;
      return this.side.end();
    }
    const bytes = Buffer.from(Array.from({ length }, (_, at) => numbered(this.sentBytes + at)));
    this.sentBytes += length;
    const half = length >> 1;
    const pieces = half === 0 ? [bytes] : [bytes.subarray(0, half), bytes.subarray(half)];
    this.isHeldBack = !this.side.write(pieces, length);
  }

  read(piece: Buffer): void {
    if (this.hasHeardEnd) this.#say(`${this.#name} reads after the end`);
    for (const byte of piece) {
      if (byte !== numbered(this.receivedBytes))
        return this.#say(`${this.#name} reads another byte ${this.receivedBytes} than was sent`);
      this.receivedBytes += 1;
    }
  }

  ended(): void {
    if (this.hasHeardEnd) this.#say(`${this.#name} hears a second end`);
    this.hasHeardEnd = true;
  }

  drained(): void {
    this.isHeldBack = false;
  }

  flushed(): void {
    this.hasFlushed = true;
  }

  confirmed(): void {
    this.#say('a far end passes confirmations on');
  }

  lost(reason: ResetReason): void {
    if (this.isOver) this.#say(`${this.#name} is lost after its end`);
    this.lostBy = reason;
  }
}

function numbered(at: number): number {
  return (at * 31 + (at >> 8) * 7) & 255;
}

/** The mulberry32 pseudorandom number generator. */
function randomOf(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) % below;
  };
}

interface Asked {
  readonly owner: string;
  readonly attempt: number;
  readonly receivedBytes: number;
  readonly lane: readonly [user: WireEnd, agent: WireEnd];
}

/**
 * Simulates one connection while lanes fail, the agent restarts, and resume requests arrive late, twice or from another
 * user. Returns the first invariant violation.
 */
export function runResumeModel(
  seed: number,
  { Ledger: Account, Connections }: ResumeComponents = PRODUCTION_COMPONENTS,
): string | undefined {
  const random = randomOf(seed);
  const violations: string[] = [];
  const say = (violation: string): void => void violations.push(violation);
  const ends: WireEnd[] = [];
  const openLane = (): readonly [WireEnd, WireEnd] => {
    const [near, far] = [new WireEnd(say), new WireEnd(say)];
    [near.far, far.far] = [far, near];
    ends.push(near, far);
    return [near, far];
  };
  let now = 0;
  const [upBytes, downBytes] = [random(3) === 0 ? 0 : random(40_000), random(40_000)];
  const isResetByNode = random(4) === 0;
  const accounts: ReplayBuffer[] = [];
  const account = (): ReplayBuffer => accounts[accounts.push(new Account()) - 1] ?? new Account();
  let agent = new Connections({ now: () => now, createReplayBuffer: account });
  const first = openLane();
  /** Resume requests in flight to the agent. */
  const asked: Asked[] = [];
  let isApart = false;
  let lastAttempt = 0;
  let current: Asked | undefined;
  const userSide = new ResumableEndpoint(
    first[0],
    { detached: () => (isApart = true), active: () => undefined },
    account(),
  );
  const user = new Program('the user', userSide, upBytes, say);
  const node = new Program('the node', agent.begin(ID, OWNER, first[1]), downBytes, say);
  userSide.start(user);
  node.side.start(node);
  let hasRestarted = false;
  let isNodeReset = false;

  const ask = (): void => {
    current = { owner: OWNER, ...userSide.detach(), lane: openLane() };
    asked.push(current);
    // A root proxy may repeat the request, and an attacker may have observed it.
    if (random(4) === 0) asked.push({ ...current, lane: openLane() });
    if (random(4) === 0)
      asked.push({ ...current, owner: 'user/mallory', attempt: current.attempt + 1, lane: openLane() });
  };
  const answer = ({ owner, attempt, receivedBytes, lane }: Asked): void => {
    const taken = agent.takeOver(ID, owner, attempt);
    const isCurrent = current?.lane === lane;
    if (taken === 'old' || taken === 'unknown') {
      lane.forEach((end) => (end.isCut = true));
      if (isCurrent && taken === 'unknown') userSide.abort('peer-reset', 'the agent has no such connection');
      return;
    }
    if (owner !== OWNER) say('another user resumed the connection');
    if (attempt <= lastAttempt) say('a stale attempt resumed the connection');
    lastAttempt = attempt;
    taken.side.attach(lane[1], receivedBytes);
    // The response may be lost or arrive too late.
    if (!isCurrent || random(5) === 0) return lane.forEach((end) => (end.isCut = true));
    isApart = false;
    userSide.attach(lane[0], taken.receivedBytes);
  };
  const step = (isCalm: boolean): void => {
    const news = ends.filter((end) => end.hasNews);
    const dice = random(100);
    now += random(50);
    if (!isCalm && dice < 3)
      for (const end of ends)
        end.isCut ||= random(2) === 0 ? (end.far === undefined ? false : (end.far.isCut = true)) : false;
    else if (!isCalm && dice < 4 && !hasRestarted && !node.isOver && random(60) === 0) {
      hasRestarted = true;
      node.lost('shutdown');
      for (const end of ends) end.isCut = true;
      agent = new Connections({ now: () => now });
    } else if (dice < 12 && isApart && !user.isOver) ask();
    else if (dice < 25 && asked.length > 0) asked.splice(random(asked.length), 1).forEach(answer);
    else if (dice < 35 && !user.isIdle) user.writeSome(1 + random(3_000));
    else if (dice < 45 && !node.isIdle) {
      if (isResetByNode && node.sentBytes > downBytes / 2) {
        isNodeReset = true;
        node.lostBy = 'peer-reset';
        node.side.reset('peer-reset', 'by the node');
        agent.finish(ID);
      } else node.writeSome(1 + random(3_000));
    } else if (dice < 50) userSide.confirm();
    else if (dice < 55 && !node.isOver) (node.side as ResumableEndpoint).confirm();
    else if (dice < 58) userSide[random(2) === 0 || isCalm ? 'resume' : 'pause']();
    else if (dice < 61) node.side[random(2) === 0 || isCalm ? 'resume' : 'pause']();
    else news[random(Math.max(1, news.length))]?.deliver();
  };
  for (let count = 0; count < 1_500 && violations.length === 0; count += 1) step(false);
  for (let count = 0; count < 60_000 && violations.length === 0 && !(user.isOver && node.isOver); count += 1)
    step(true);
  if (violations.length > 0) return violations[0];
  const isLost = hasRestarted || isNodeReset;
  if (!user.isOver) return `the user waits for ever${isLost ? ' for an end' : ''}`;
  if (!node.isOver) {
    // Only the last confirmation can be missing.
    now += GIVEN_UP_MS;
    agent.sweep();
    if (!node.isOver) return 'the node waits for ever';
  }
  if (user.lostBy !== undefined && !isLost) return `the user sees a reset (${user.lostBy}) for nothing`;
  if (user.lostBy === undefined && user.receivedBytes !== downBytes) return 'the user sees a clean end too early';
  if (user.lostBy === 'peer-reset' && isNodeReset && !hasRestarted && user.receivedBytes !== node.sentBytes)
    return 'the last words of a node that resets are lost';
  if (node.lostBy === undefined && node.receivedBytes !== upBytes) return 'the node sees a clean end too early';
  if (!isLost && accounts.some(({ bufferedBytes: keptBytes }) => keptBytes > 0)) return 'bytes are kept after the end';
  return undefined;
}
