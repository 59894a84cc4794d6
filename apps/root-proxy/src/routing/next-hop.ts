import { outcomeFromWire } from '@xylem/connection';
import type { Lane, LaneMessage } from '@xylem/connection';
import { toPrintableAscii } from '@xylem/base';
import { readDenialReason } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import type { DialAccessRequest } from '@xylem/proxy/auth/authorizer';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { EarlyDataRecipients } from './early-data.ts';
import { joinLegs, measureLegs } from './legs.ts';
import type { LaneRoute } from './select-route.ts';
import type { SealedRoutes } from './sealed-routes.ts';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import { stopEarlyData } from './pending-dial.ts';
import type { AttemptResult, PendingDial } from './pending-dial.ts';
import type { DialRouterDeps } from './deps.ts';
import { principalOf } from './quotas.ts';

/** How long to wait for a connection to a peer before trying the next one. */
const PEER_CONNECT_MS = 1_000;
/**
 * Extra time for the next hop's `timed-out` to arrive, so that an unresponsive node is not reported as a lost tunnel.
 */
const ANSWER_MARGIN_MS = 1_000;

/** Sends a dial to the agent or peer that was selected for it, and interprets the response. */
export class NextHopDialler {
  readonly #deps: DialRouterDeps;
  readonly #tickets: SealedRoutes['tickets'];
  readonly #recipients = new EarlyDataRecipients();

  constructor(deps: DialRouterDeps, tickets: SealedRoutes['tickets']) {
    this.#deps = deps;
    this.#tickets = tickets;
  }

  /** Returns undefined if the tunnel became unresponsive before the request was sent, so that another route is tried. */
  async dialThroughTunnel(pending: PendingDial, tunnel: Tunnel, port: number): Promise<AttemptResult | undefined> {
    const { leaf, node } = pending.request;
    pending.port = port;
    tunnel.use(1);
    // Check the policy again, because the port and the kind of node depend on the tunnel.
    const denial = this.#deps.authorizer.refusal(describeDialThrough(tunnel, pending.request, port));
    if (denial !== undefined) return { outcome: 'denied', ...denial };
    const open = { target: { leaf, node, port }, hops: 0, user: '' };
    const wasResponsive = !tunnel.isUnresponsive;
    const answer = await this.sendOpenRequest(pending, { kind: 'tunnel', tunnel }, open);
    if (answer === undefined && !pending.isOver && wasResponsive && tunnel.isUnresponsive) {
      tunnel.use(-1);
      pending.route = { kind: 'none' };
      return undefined;
    }
    return answer ?? { outcome: 'tunnel-lost', detail: `leaf agent ${tunnel.hello.agent} did not open a lane in time` };
  }

  /**
   * Sends the open request to the agent or peer and awaits its response. Returns undefined if no lane was available or
   * the dial ended first.
   */
  async sendOpenRequest(
    pending: PendingDial,
    route: LaneRoute,
    open: Pick<carry.Open, 'target' | 'hops' | 'user'>,
  ): Promise<AttemptResult | undefined> {
    const { request, deadline } = pending;
    const giveUpAt = deadline - deadlineMargin(deadline - now());
    const lane = await this.#acquireLane(route, Math.max(1, giveUpAt - now()), request);
    if (lane === undefined) return undefined;
    // The dial ended while the lane was being opened.
    if (pending.isOver) {
      this.releaseLane(route, lane);
      return undefined;
    }
    pending.lane = lane;
    const { probe } = request;
    const legs = probe === true ? await measureLegs(this.#deps, route, lane, (giveUpAt - now()) / 2) : undefined;
    if (pending.isOver) return undefined;
    const timeoutMs = Math.max(1, Math.floor(giveUpAt - now()));
    const { user, leaf, node, port, isRecorded: recorded, resume, traceparent, publishedClient, grantOnly } = request;
    if (request.seal !== undefined && route.kind === 'tunnel') pending.ticket = this.#tickets.reserve();
    const seal = request.seal && { ...request.seal, ticket: pending.ticket };
    const dial = { user, leaf, node, port, resumes: resume };
    const userRequest = this.#deps.sessions.requestFor(request.userRequest, dial, route.kind);
    // Read the claim only now, because this root proxy may have registered again during the wait for a lane.
    const claim = route.kind === 'tunnel' ? this.#describeClaim(route.tunnel, pending.id) : undefined;
    lane.send({
      $case: 'open',
      value: {
        ...open,
        claim,
        userRequest,
        recorded,
        resume,
        timeoutMs,
        traceparent,
        publishedClient,
        seal,
        grantOnly,
        probe,
      },
    });
    pending.isInDoubt = true;
    pending.stopEarlyData = request.earlyData?.start(lane, this.#recipients.find(route, request));
    const answer = await lane.next(timeoutMs + ANSWER_MARGIN_MS);
    stopEarlyData(pending);
    return pending.isOver ? undefined : this.#readAnswer(pending, route, lane, answer, legs);
  }

  #readAnswer(
    pending: PendingDial,
    route: LaneRoute,
    lane: Lane,
    answer: LaneMessage | undefined,
    legs: readonly carry.Leg[] | undefined,
  ): AttemptResult {
    const { request } = pending;
    const { leaf, seal } = request;
    const response = answer?.$case === 'outcome' ? answer.value : undefined;
    pending.isInDoubt = route.kind === 'tunnel' ? answer === undefined : response?.earlyDataUnused !== true;
    if (request.earlyData !== undefined) this.#recipients.update(route, request, response);
    const outcome = response && outcomeFromWire(response.code);
    if (route.kind === 'tunnel') route.tunnel.recordDialResult(response !== undefined);
    if (response === undefined || outcome === undefined) {
      const other = route.kind === 'peer' ? `root proxy ${route.proxy}` : `leaf agent ${route.tunnel.hello.agent}`;
      return { outcome: 'tunnel-lost', detail: `the connection to ${other} was lost before it responded` };
    }
    pending.response = response;
    pending.legs = legs && joinLegs(legs, route, response);
    if (route.kind === 'tunnel') route.tunnel.hasRoom = response.hasRoom === true;
    if (outcome === 'connected' && seal !== undefined && response.sealed !== true) {
      const detail = `the agent of site ${leaf} offers no end-to-end encryption; ask an administrator to upgrade it`;
      lane.reset('denied', detail);
      return { outcome: 'denied', reason: 'other', detail };
    }
    if (outcome !== 'connected') {
      pending.lane = undefined;
      this.releaseLane(route, lane);
    }
    const reported = outcome === 'denied' ? readDenialReason(response) : undefined;
    // This code tells the previous hop that no agent has seen the dial, so an agent must not be able to send it.
    const reason = reported === 'agent-too-old' && route.kind === 'tunnel' ? 'other' : reported;
    return { outcome, reason, detail: outcome === 'connected' ? '' : toPrintableAscii(response.detail) };
  }

  #describeClaim(tunnel: Tunnel, connection: string): carry.Open['claim'] {
    return { tunnelId: tunnel.ownName, connection, ...this.#deps.runner.markOf(tunnel.id) };
  }

  #acquireLane(route: LaneRoute, withinMs: number, request: RouterDialRequest): Promise<Lane | undefined> {
    const { lanePool, peers } = this.#deps;
    if (route.kind === 'peer')
      return peers.takeLane(
        route.proxy,
        route.isLastResort === true ? withinMs : Math.min(withinMs, PEER_CONNECT_MS),
        route.isLastResort,
      );
    const { connection, isUnresponsive } = route.tunnel;
    // Normally the wait for a lane ends early if the relaying peer stops responding. An unresponsive tunnel is selected
    // only as a last resort, so it gets the full timeout.
    const relay = connection.via === undefined || isUnresponsive ? undefined : peers.get(connection.via);
    // If the agent opens no lane, the dial times out just as if the agent had not responded.
    return lanePool.take(route.tunnel, withinMs + ANSWER_MARGIN_MS, relay, {
      isSealed: request.seal !== undefined,
      principal: principalOf(request).name,
      spareLanes: request.resume === undefined && route.tunnel.allowsIdle ? request.spareLanes : undefined,
    });
  }

  releaseLane(route: LaneRoute, lane: Lane): void {
    if (route.kind === 'tunnel') this.#deps.lanePool.giveBack(route.tunnel, lane);
    else this.#deps.peers.releaseLane(route.proxy, lane);
  }
}

/**
 * Returns the time to subtract from the next hop's timeout, so that the hop's more specific error arrives before this
 * root proxy's deadline.
 */
function deadlineMargin(leftMs: number): number {
  return Math.min(500, leftMs / 4);
}

/**
 * Extends a request with the kind of node, for the policy check.
 *
 * @param tunnel Undefined if another root proxy holds the tunnel. That root proxy then checks the kind of node.
 */
export function describeDialThrough(
  tunnel: Tunnel | undefined,
  request: RouterDialRequest,
  port: number,
): DialAccessRequest {
  const offered = tunnel?.hello.nodes.find(({ name }) => name === request.node);
  const isDatabase = tunnel && offered?.databaseProtocol !== undefined;
  return { ...request, port, isDatabase };
}
