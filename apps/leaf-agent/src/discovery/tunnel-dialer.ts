import { isDeepStrictEqual } from 'node:util';
import { isTunnelId } from '@xylem/base';
import type { DialId, TunnelId } from '@xylem/base';
import type { AgentRunner, LeafEffect, LeafEvent } from '@xylem/discovery';
import type { tunnel as wire } from '@xylem/wire';
import { AgentTunnel } from '../tunnel/agent-tunnel.ts';
import type { TunnelOwner } from '../tunnel/agent-tunnel.ts';
import { attach } from '../tunnel/attach.ts';
import type { AttachFailure, AttachOptions } from '../tunnel/attach.ts';
import type { DialHandlerDeps } from '../tunnel/dial-handler.ts';

export type DialEffect = Extract<LeafEffect, { type: 'dial' }>;

/** Where one dial goes, and who is told how it ends. The callbacks run before the state machine learns of it. */
export interface DialPlan extends Omit<AttachOptions, 'timeoutMs' | 'signal'> {
  readonly onFailed: (
    event: Extract<LeafEvent, { type: 'dialFailed' }>,
    failure: AttachFailure,
    isCancelled: boolean,
  ) => void;
  readonly onOpened: (event: Extract<LeafEvent, { type: 'tunnelEstablished' }>, tunnel: AgentTunnel) => void;
}

export interface TunnelDialerDeps {
  /** Starts each tunnel ID, so that the IDs of two dialers differ. */
  readonly idPrefix: string;
  readonly runner: Pick<AgentRunner, 'feed' | 'stop'>;
  readonly dialDeps: DialHandlerDeps;
  readonly owner: TunnelOwner;
  readonly plan: (id: TunnelId, effect: DialEffect) => DialPlan;
  readonly describeOffer: () => wire.Offer;
  /** Called after each dial, with its tunnel if it has opened one. */
  readonly onDialled: (tunnel: AgentTunnel | undefined) => void;
}

/** Opens and closes the tunnels that one greedy discovery asks for: that of the root cluster, or that of the site. */
export class TunnelDialer {
  /** The owner deletes a tunnel when it has ended. */
  readonly tunnels = new Map<TunnelId, AgentTunnel>();
  readonly #deps: TunnelDialerDeps;
  readonly #dials = new Map<DialId, AbortController>();
  #serial = 0;
  #isHandingOver = false;

  constructor(deps: TunnelDialerDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.tunnels.size === 0 && this.#dials.size === 0;
  }

  perform(effect: LeafEffect): void {
    switch (effect.type) {
      case 'dial':
        return void this.#dial(effect);
      case 'cancelDial':
        return this.#dials.get(effect.dial)?.abort();
      case 'challengeTunnel':
        return this.tunnels.get(effect.tunnel)?.pings.relayLost();
      case 'closeTunnel':
        return this.tunnels.get(effect.tunnel)?.close(effect.reason, effect.deadline);
    }
  }

  /** Closes the tunnels at once, and leaves their connections open for the agent's next process. */
  closeForHandover(): void {
    this.#isHandingOver = true;
    this.#deps.runner.stop();
    for (const dial of this.#dials.values()) dial.abort();
    for (const tunnel of this.tunnels.values()) tunnel.closeForHandover();
  }

  async #dial(effect: DialEffect): Promise<void> {
    const { idPrefix, runner, dialDeps, owner, describeOffer, onDialled } = this.#deps;
    const { dial, deadline } = effect;
    const id = `${idPrefix}${(this.#serial += 1)}`;
    if (!isTunnelId(id)) throw new Error(`assertion failed: ${id} is not a valid tunnel ID`);
    const abort = new AbortController();
    this.#dials.set(dial, abort);
    const plan = this.#deps.plan(id, effect);
    const result = await attach({
      ...plan,
      timeoutMs: Math.max(1, deadline - performance.now()),
      signal: abort.signal,
    });
    this.#dials.delete(dial);
    if (result.kind === 'failed') {
      const failed = { type: 'dialFailed', dial, reason: result.reason, retryAfterMs: result.retryAfterMs } as const;
      plan.onFailed(failed, result, abort.signal.aborted);
      runner.feed(failed);
      return onDialled(undefined);
    }
    const { attached } = result;
    if (this.#isHandingOver) {
      attached.channel.close();
      return onDialled(undefined);
    }
    const { proxy, incarnation, via } = attached;
    const tunnel = new AgentTunnel(id, attached, dialDeps, owner);
    this.tunnels.set(id, tunnel);
    const established = { type: 'tunnelEstablished', dial, tunnel: id, proxy, incarnation, via } as const;
    plan.onOpened(established, tunnel);
    // The offer may have changed since the hello was sent.
    const offer = describeOffer();
    if (offer.nodes !== plan.hello.nodes || !isDeepStrictEqual(offer.root, plan.hello.root)) tunnel.offer(offer);
    runner.feed(established);
    onDialled(tunnel);
  }
}
