/** Serves the dials of one tunnel. Each dial is validated, authorized and passed to the protocol of its target. */
import { randomUUID } from 'node:crypto';
import { decodeOpen } from '@xylem/agent/dials/request';
import type { DialRequest } from '@xylem/agent/dials/request';
import { identifyTarget } from '@xylem/agent/dials/target';
import type { Resolver } from '@xylem/net/resolve';
import { NO_POLICY } from '@xylem/agent/grants/issuer';
import type { GrantIssuer, IssuedGrant } from '@xylem/agent/grants/issuer';
import type { OpenGrants } from '@xylem/agent/grants/open-grants';
import { grantToWire, hideHostNodes } from '@xylem/agent/grants/wire';
import type { NetworkGate } from '@xylem/agent/networks/gate';
import { nodeDialFailure, timeNodeHandshake } from '@xylem/agent/nodes/connect';
import type { NodeDialFailure } from '@xylem/agent/nodes/connect';
import { GrantOnlyEndpoint, NodeEndpoint } from '@xylem/agent/nodes/endpoints';
import { DATABASE_PORTS } from '@xylem/agent/nodes/list';
import type { NodeList } from '@xylem/agent/nodes/list';
import type { OwnerGate } from '@xylem/agent/owner/gate';
import type { NodeProtocol, OpenedNode } from '@xylem/agent/protocols/protocol';
import { assert, isPort, isUdp } from '@xylem/base';
import {
  UNKNOWN_CONNECTION,
  AgentStandbyChannel,
  MEMORY_COST,
  RESUME_HEADROOM,
  ResumableEndpoint,
  chargeMemoryDuring,
  checkMemoryBudget,
  isMemoryLow,
  outcomeToWire,
} from '@xylem/connection';
import type { DialOutcome, Lane, ResumableConnections, Share } from '@xylem/connection';
import type { FenceMark, PingRunner } from '@xylem/discovery';
import type { DenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import type { DialObserver, DialTelemetry } from '../telemetry/dial-telemetry.ts';
import { admitDial, principalOf, hasRoomForIdle } from './dial-capacity.ts';
import type { SpareLanePool } from './lanes.ts';
import type { OpenConnections } from './open-connections.ts';
import { SealedLaneSet } from './sealed-lane-set.ts';
import { AgentSealedLane } from './sealed-lane.ts';
import type { SealedDialListener } from './sealed-lane.ts';

/** Dependencies for serving dials, shared by all tunnels of an agent. */
export interface DialHandlerDeps {
  readonly leaf: string;
  /** The agent's own name, for the outcome's `via`. */
  readonly agent: string;
  readonly nodes: NodeList;
  readonly networks: NetworkGate;
  /** Whether the agent has permanently stopped offering a node's port. */
  readonly isRemoved: (node: string, port: number) => boolean;
  readonly owner: OwnerGate;
  /** Returns the site's proof for the agent's current certificate, if the site has a key. */
  readonly proveSite: () => string | undefined;
  readonly issuer: GrantIssuer;
  readonly grants: OpenGrants;
  readonly telemetry: DialTelemetry;
  readonly lanes: SpareLanePool;
  /** Resumable connections, which outlive any one tunnel. */
  readonly resumable: ResumableConnections;
  readonly connections: OpenConnections;
  /** Resolves with false while the agent has yet to take over from its previous process. */
  readonly admitsDials?: (() => Promise<boolean>) | undefined;
  /** The protocols that this agent serves. A dial whose target needs another protocol is refused. */
  readonly protocols: readonly NodeProtocol[];
  /** Resolves when every recording started so far is stored or abandoned. */
  readonly recordingsFinished: () => Promise<unknown>;
  readonly maxConnectionsPerTunnel: number;
  /** DNS resolver for node addresses. Defaults to the system resolver. */
  readonly resolve: Resolver | undefined;
}

/** The tunnel whose dials are being served. */
interface ParentTunnel {
  readonly attached: { readonly proxy: string };
  readonly pings: PingRunner;
  whyStale(mark: FenceMark): string | undefined;
}

interface Granted {
  readonly issued: IssuedGrant;
  readonly protocol: NodeProtocol;
  readonly share: Share;
}

/** A successful dial: a new connection to the node, a resumed connection, or a granted sealed lane. */
type DialSuccess =
  | (Granted & { readonly kind: 'sealed' })
  | (Granted & OpenedNode & { readonly id: string; readonly isProbe?: true; readonly nodeMs?: number })
  | {
      readonly kind: 'resumed';
      readonly side: ResumableEndpoint;
      readonly receivedBytes: number;
      readonly issued: IssuedGrant;
    };

type DialFailure = NodeDialFailure & {
  readonly reason?: DenialReason | undefined;
  readonly earlyDataToken?: string | undefined;
};

const SSH_PORT = 22;
/**
 * Number of sealed lanes that a tunnel may have in addition to its connection limit. Idle sealed lanes do not count
 * towards the connection limit.
 */
const MAX_IDLE_SEALED = 256;
/** Valid connection IDs are printable ASCII, because they are written to logs. */
const CONNECTION_ID = /^[\x21-\x7e]{1,128}$/;

export class TunnelDialHandler {
  readonly #deps: DialHandlerDeps;
  readonly #proxy: string;
  readonly #tunnel: ParentTunnel;
  readonly #dialling = new Set<AbortController>();
  /** Lanes that are forwarding a connection. */
  readonly #open = new Set<Lane>();
  readonly #sealed: SealedLaneSet;
  #isDraining = false;
  #idle: (() => void)[] = [];
  #aborted = false;

  constructor(deps: DialHandlerDeps, tunnel: ParentTunnel) {
    this.#deps = deps;
    this.#proxy = tunnel.attached.proxy;
    this.#tunnel = tunnel;
    this.#sealed = new SealedLaneSet(deps.maxConnectionsPerTunnel + MAX_IDLE_SEALED);
  }

  get size(): number {
    return this.#dialling.size + this.#open.size;
  }

  /**
   * Serves a dial request received on a lane. Returns false if the dial was rejected, failed or was cancelled.
   *
   * @param onSealedOutcome Given only for a dial on a sealed lane.
   */
  async dial(lane: Lane, open: carry.Open, onSealedOutcome?: SealedDialListener): Promise<boolean> {
    const request = decodeOpen(open, this.#proxy, onSealedOutcome !== undefined);
    if (!CONNECTION_ID.test(request.connection)) {
      const detail = 'the dial has a missing or invalid connection ID';
      this.#deps.telemetry.recordMalformed(open, detail);
      return this.#refuse(lane, nodeDialFailure('invalid', detail));
    }
    const observer = this.#observe(open, onSealedOutcome);
    const abort = new AbortController();
    this.#dialling.add(abort);
    this.#tunnel.pings.setUsed(true);
    lane.onClosed = () => abort.abort();
    if (onSealedOutcome === undefined && isMemoryLow()) this.#sealed.evictIdle();
    this.#sealed.evictIdleWhile(() => checkMemoryBudget() !== undefined);
    const result =
      this.#check(request) ??
      (await chargeMemoryDuring(MEMORY_COST.connection, this.#connect(request, observer, abort.signal)));
    lane.onClosed = undefined;
    this.#dialling.delete(abort);
    if (result.kind === 'resumed') {
      const grant = grantToWire(result.issued);
      observer.outcome('connected', 'resumed', grant);
      this.#answer(lane, 'connected', {
        grant: hideHostNodes(grant, result.issued),
        receivedBytes: BigInt(result.receivedBytes),
      });
      this.#occupy(lane);
      result.side.attach(lane, Number(open.resume?.receivedBytes));
      return true;
    }
    if (abort.signal.aborted) {
      if (result.kind === 'connected') result.side.reset('cancelled', '');
      observer.outcome('cancelled', 'the dial was cancelled before it completed');
      // Unlike a close, a reset tells the user's end that its early data was not delivered.
      lane.reset('tunnel-lost', 'the agent has closed this tunnel');
    } else if (result.kind === 'failed') {
      observer.outcome(result.outcome, result.detail);
      this.#refuse(lane, result);
    } else if (result.kind === 'sealed') {
      this.#seal(lane, open, result);
      return true;
    } else if (this.#deps.resumable.has(result.id)) {
      const detail = 'replayed dial: its nonce was already used';
      result.side.reset('cancelled', '');
      observer.outcome('denied', detail);
      this.#refuse(lane, nodeDialFailure('denied', detail));
    } else {
      this.#carry(lane, open, result, observer);
      return true;
    }
    if (result.kind !== 'failed') result.share.release();
    this.#settle();
    return false;
  }

  /**
   * Aborts all dials and rejects new ones. With `tunnel-lost`, open connections stay resumable over another tunnel. With
   * `shutdown`, they are reset.
   */
  abortAll(reason: 'tunnel-lost' | 'shutdown', detail: string): void {
    this.#aborted = true;
    for (const dialling of this.#dialling) dialling.abort();
    for (const lane of [...this.#open]) lane.fail(reason, detail);
    for (const sealed of this.#sealed) sealed.retire();
  }

  /** Like `abortAll`, but does not close the lanes of open connections. They close when this process exits. */
  abandon(detail: string): void {
    this.#open.clear();
    this.abortAll('tunnel-lost', detail);
  }

  /** Closes each sealed lane once it is idle, so that the user's next dial selects a new route. */
  retireSealedLanes(): void {
    this.#isDraining = true;
    for (const sealed of this.#sealed) sealed.drain();
  }

  /** Resolves when there are no open connections or pending dials. */
  drained(): Promise<void> {
    if (this.size === 0 && this.#sealed.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  #observe(open: carry.Open, onSealedOutcome: SealedDialListener | undefined): DialObserver {
    const observer = this.#deps.telemetry.start(open, this.#proxy, onSealedOutcome !== undefined);
    if (onSealedOutcome === undefined) return observer;
    return {
      ...observer,
      outcome: (outcome, detail, grant) => {
        const traceparent = open.traceparent || observer.traceparent;
        onSealedOutcome(outcome === 'cancelled' ? 'tunnel-lost' : outcome, { detail, traceparent, grant });
        observer.outcome(outcome, detail, grant);
      },
    };
  }

  /** Grants a request for a sealed lane. `lane` becomes the control lane of the new sealed lane. */
  #seal(lane: Lane, { target, claim, traceparent, seal }: carry.Open, granted: Granted): void {
    const { request, requester } = granted.issued;
    assert(
      target !== undefined && claim !== undefined,
      'the root proxy requested a sealed lane without specifying a target or claim',
    );
    const siteProof = this.#deps.proveSite();
    this.#answer(lane, 'connected', { sealed: true, earlyDataToken: this.#earlyDataToken(granted), siteProof });
    const sealed: AgentSealedLane = new AgentSealedLane(
      lane,
      { target: { ...target, port: request.port }, claim, traceparent, ticket: seal?.ticket },
      {
        accept: (ticket) =>
          chargeMemoryDuring(
            MEMORY_COST.lane + MEMORY_COST.connection,
            this.#deps.lanes.acceptSealed(this.#proxy, ticket, requester.user),
          ),
        // A lane keeps the claim and the site's proof with which it was granted. Every dial under a stale claim would be
        // refused, and the client learns of a site's new key only on a new lane.
        isOutdated: () =>
          this.#tunnel.whyStale(claim) !== undefined ||
          (siteProof === undefined && this.#deps.proveSite() !== undefined),
        dial: (...dial) => {
          granted.share.release();
          return this.#dialSealed(sealed, ...dial);
        },
      },
    );
    this.#sealed.add(sealed);
    if (this.#isDraining) sealed.drain();
    void sealed.closed.then(() => {
      granted.share.release();
      this.#settle();
    });
  }

  /** Serves a dial on a sealed lane, which cannot be evicted until the connection has ended. */
  async #dialSealed(
    sealed: AgentSealedLane,
    lane: Lane,
    open: carry.Open,
    onOutcome: SealedDialListener,
  ): Promise<boolean> {
    const done = lane.done();
    this.#sealed.setIdle(sealed, false);
    const isCarried = await this.dial(lane, open, onOutcome);
    if (isCarried) void done.then(() => this.#sealed.setIdle(sealed, lane.isOpen));
    else this.#sealed.setIdle(sealed, lane.isOpen);
    return isCarried;
  }

  #check({ purpose, open: { target, claim } }: DialRequest): NodeDialFailure | undefined {
    if (this.#aborted) return nodeDialFailure('tunnel-lost', 'the agent has closed this tunnel');
    const { incarnation = 0n, token = 0n } = claim ?? {};
    const stale = this.#tunnel.whyStale({ incarnation, token });
    if (stale !== undefined) return nodeDialFailure('tunnel-lost', stale);
    if (target === undefined || (target.port !== 0 && !isPort(target.port)))
      return nodeDialFailure('invalid', 'the dial has a missing or invalid target');
    const { leaf, maxConnectionsPerTunnel: limit } = this.#deps;
    if (target.leaf !== leaf) return nodeDialFailure('denied', `this agent belongs to site ${leaf}`);
    // This is only the hard limit. `#connect` applies the configured limit once it knows who is dialling.
    const isFull = this.size > limit + RESUME_HEADROOM || (purpose.kind === 'sealed-lane' && !this.#sealed.hasRoom);
    return isFull ? nodeDialFailure('overloaded', `the agent ${describeLimit(limit)}`) : undefined;
  }

  /**
   * Authorizes the dial and connects. The target is first looked up among the agent's own nodes and networks, so no
   * policy can grant a target that the agent does not offer.
   */
  async #connect(
    request: DialRequest,
    observer: DialObserver,
    signal: AbortSignal,
  ): Promise<DialSuccess | DialFailure> {
    const { open, purpose, node, port } = request;
    const { userRequest, resume } = open;
    const { nodes, networks, issuer, grants, protocols, resolve, admitsDials } = this.#deps;
    const { connections, maxConnectionsPerTunnel: limit } = this.#deps;
    const overLimit = this.size > limit ? describeLimit(limit) : undefined;
    const listed = networks.find(node, port);
    if (listed.kind !== 'listed') {
      // Answer `denied` if the node was permanently removed. Clients then stop resuming and show the cause, whereas
      // after `no-such-node` they keep trying.
      return resume !== undefined && this.#deps.isRemoved(node, port)
        ? nodeDialFailure('denied', `cannot resume: ${listed.detail}`)
        : nodeDialFailure(listed.kind, listed.detail);
    }
    const target = identifyTarget(request, listed, nodes);
    if (admitsDials !== undefined && !(await admitsDials())) return nodeDialFailure('overloaded', NO_POLICY);
    // The ID includes the node name, so that access to one node cannot be used to resume a connection to another.
    const idOf = (nonce: Buffer | undefined): string => `${nonce?.toString('hex')} ${node}:${target.port}`;
    const id = idOf(resume?.connection ?? userRequest?.signature?.nonce);
    const issued = await issuer.issue({ ...request, target, resumed: resume && grants.get(id), signal });
    observer.judged(issued, target.port);
    if (issued.kind === 'failed') return issued;
    if (issued.kind === 'refused') {
      // A request can look stale because this process was paused or a clock is wrong. Report a timeout, so that the
      // client tries to resume again with a newly signed request.
      if (issued.cause === 'stale' && resume !== undefined) return nodeDialFailure('timed-out', issued.detail);
      const isTransient = issued.cause === 'full' || issued.cause === 'no-policy';
      return { ...nodeDialFailure(isTransient ? 'overloaded' : 'denied', issued.detail), reason: issued.reason };
    }
    // The tunnel may have closed during authorization, for example because the root proxy was revoked.
    if (signal.aborted) return nodeDialFailure('tunnel-lost', 'the dial was cancelled');
    const protocol = protocols.find(({ name }) => name === target.protocol);
    if (protocol === undefined)
      return nodeDialFailure('denied', `this build of the agent does not serve ${target.protocol} connections`);
    if (purpose.kind === 'resume') return this.#resume(id, issued, purpose.attempt);
    const [{ shares }, principal] = [connections, principalOf(issued.requester)];
    // A resuming connection skips admission, because it already has its socket and its memory.
    const share =
      resume === undefined ? admitDial(shares, principal, this.#proxy, overLimit) : shares.take(principal, this.#proxy);
    if ('kind' in share) return share;
    const withoutNode = { kind: 'connected', endsInAgent: false, issued, protocol, share } as const;
    const route = { ...request, address: issued.host.address, client: open.publishedClient, resolve };
    switch (purpose.kind) {
      case 'sealed-lane':
        return { kind: 'sealed', issued, protocol, share };
      case 'standby': {
        const side = new AgentStandbyChannel(this.#deps.resumable, issued.requester.owner, idOf);
        // Use a random ID instead of the nonce. The user chooses the nonce, and could give two grants the same ID.
        return { ...withoutNode, side, id: `standby ${randomUUID()}` };
      }
      case 'grant-only':
        return { ...withoutNode, side: new GrantOnlyEndpoint(), id };
      case 'probe': {
        // UDP has no handshake, and MySQL blocks a host that abandons many, which would lock every user out.
        const isMysql = target.databaseProtocol === 'mysql' || target.port === DATABASE_PORTS.mysql;
        const timed = isUdp(target.port) || isMysql ? undefined : await timeNodeHandshake({ ...route, signal });
        if (timed?.kind !== 'failed')
          return { ...withoutNode, ...timed, side: new GrantOnlyEndpoint(), id, isProbe: true };
        share.release();
        return timed;
      }
      case 'connect': {
        const opened = await this.#whileListed(node, target.port, signal, (attempt) =>
          protocol.open({ ...route, signal: attempt, id, issued }),
        );
        if (opened.kind === 'failed') share.release();
        return opened.kind === 'failed' ? opened : { ...opened, id, issued, protocol, share };
      }
    }
  }

  /** Ends an attempt to connect when its node leaves, because the address of a stopped container drops packets. */
  async #whileListed<Result extends { readonly kind: string }>(
    node: string,
    port: number,
    signal: AbortSignal,
    connect: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result | NodeDialFailure> {
    const gone = new AbortController();
    const stopWatching = this.#deps.nodes.watch(node, port, () => gone.abort());
    const result = await connect(AbortSignal.any([signal, gone.signal])).finally(stopWatching);
    if (result.kind !== 'failed' || !gone.signal.aborted) return result;
    return nodeDialFailure('no-such-node', 'the node left, or changed its address, while the agent was connecting');
  }

  #resume(id: string, issued: IssuedGrant, attempt: number): DialSuccess | DialFailure {
    const taken = this.#deps.resumable.takeOver(id, issued.requester.owner, attempt);
    if (taken === 'old') return nodeDialFailure('tunnel-lost', 'superseded by a later resume attempt');
    if (taken === 'unknown')
      return {
        ...nodeDialFailure('refused', UNKNOWN_CONNECTION),
        earlyDataToken: this.#deps.connections.earlyData.cancel(id),
      };
    this.#deps.grants.resume(id, issued);
    return { kind: 'resumed', ...taken, issued };
  }

  #carry(
    lane: Lane,
    { userRequest, publishedClient }: carry.Open,
    connected: Extract<DialSuccess, { kind: 'connected' }>,
    observer: DialObserver,
  ): void {
    const { side: node, id, issued, endsInAgent, recording, share, isProbe, nodeMs } = connected;
    const grant = {
      ...grantToWire(issued),
      ...(recording !== undefined && { recording }),
      ...(isProbe && { isProbe }),
    };
    // Send the outcome before any bookkeeping, because the user is waiting for it.
    this.#answer(lane, 'connected', {
      grant: hideHostNodes(grant, issued),
      earlyDataToken: this.#earlyDataToken(connected),
      nodeMs,
    });
    observer.outcome('connected', '', grant);
    const { resumable, grants, connections } = this.#deps;
    const { owner } = issued.requester;
    const isStandby = node instanceof AgentStandbyChannel;
    const user = isStandby ? new ResumableEndpoint(lane) : resumable.begin(id, owner, lane);
    this.#occupy(lane);
    const isKnownSsh = issued.request.port === SSH_PORT || userRequest?.wantsHostKey === true;
    const parts = { id, owner, user, node, isKnownSsh, endsInAgent, observer };
    const principal = principalOf(issued.requester);
    const started = connections.start(parts, principal, share);
    grants.hold(id, issued, started);
    const isPublishedHost = principal.isAnonymous && publishedClient === undefined;
    if (issued.request.app !== undefined || isPublishedHost) connections.watchPooled(started, issued);
    if (node instanceof NodeEndpoint) connections.deliverEarlyData(id, lane, node);
  }

  #earlyDataToken({ protocol, issued }: Granted): string | undefined {
    return protocol.takesEarlyData && !isUdp(issued.request.port) ? this.#deps.connections.earlyData.token : undefined;
  }

  /** Counts the lane as in use by this tunnel until it becomes idle or closes. */
  #occupy(lane: Lane): void {
    this.#open.add(lane);
    void lane.done().then(() => {
      this.#open.delete(lane);
      this.#settle();
    });
  }

  #answer(lane: Lane, outcome: DialOutcome, fields: Partial<carry.Outcome>): void {
    const hasRoom = hasRoomForIdle(this.size, this.#deps.maxConnectionsPerTunnel);
    const value = { code: outcomeToWire(outcome), detail: '', via: [this.#deps.agent], hasRoom, ...fields };
    lane.send({ $case: 'outcome', value });
  }

  #refuse(lane: Lane, { outcome, detail, reason = 'other', earlyDataToken }: DialFailure): false {
    this.#answer(lane, outcome, { detail, earlyDataToken, denialReason: outcome === 'denied' ? reason : undefined });
    return false;
  }

  #settle(): void {
    if (this.size > 0) return;
    this.#tunnel.pings.setUsed(false);
    if (this.#sealed.size > 0) return;
    const waiting = this.#idle;
    this.#idle = [];
    for (const resolve of waiting) resolve();
  }
}

function describeLimit(limit: number): string {
  return `has reached its limit of ${limit} connections for this root proxy (maxConnectionsPerTunnel)`;
}
