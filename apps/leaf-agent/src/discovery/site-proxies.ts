import { AgentRunner, DialFence, GreedyDiscovery, defaultSiteConfig } from '@xylem/discovery';
import type { AgentHost, LeafConfig, LeafEffect, LeafEvent, SiteList } from '@xylem/discovery';
import { isTunnelId } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { DialId, ProxyId, TunnelId } from '@xylem/base';
import type { TlsSource } from '@xylem/pki';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { tunnel as wire } from '@xylem/wire';
import { AgentTunnel } from '../tunnel/agent-tunnel.ts';
import type { DiscoveryMessage, TunnelCloseInfo, TunnelOwner } from '../tunnel/agent-tunnel.ts';
import { attach } from '../tunnel/attach.ts';
import type { AttachOptions } from '../tunnel/attach.ts';
import type { DialHandlerDeps } from '../tunnel/dial-handler.ts';
import { SpareLanePool } from '../tunnel/lanes.ts';
import type { PolicyMessage } from '../trust/policy-receiver.ts';
import { toLeafEvent } from './tunnel-events.ts';

export interface SiteProxyTunnelsDeps extends Pick<AttachOptions, 'domain' | 'refusal'> {
  readonly tls: TlsSource;
  readonly log: Log;
  readonly dialDeps: DialHandlerDeps;
  readonly owner: Pick<TunnelOwner, 'policyReceived' | 'rejected'>;
  readonly buildHello: (tunnel: string, target: ProxyId, replaces: TunnelId | undefined) => AttachOptions['hello'];
  readonly describeOffer: () => wire.Offer;
  readonly onClosed: () => void;
}

const MAX_ADDRESSES = 256;

/**
 * Keeps a tunnel to each root proxy that is bound to this agent's site. This is a second greedy discovery, with a list of
 * its own, so these tunnels have no bearing on those to the root cluster, nor on whether the agent counts as connected.
 * They carry only dials: audit events, recordings, renewals and upgrades use the root cluster.
 */
export class SiteProxyTunnels implements AgentHost, TunnelOwner {
  readonly runner: AgentRunner;
  readonly tunnels = new Map<TunnelId, AgentTunnel>();
  readonly lanes: SpareLanePool;
  readonly #deps: SiteProxyTunnelsDeps;
  readonly #dials = new Map<DialId, AbortController>();
  /** The address at which each site proxy was last reached. */
  readonly #reached = new Map<string, string>();
  /** The site proxies whose last dial has failed. Only the first failure is a warning. */
  readonly #failing = new Set<string>();
  /** By name and incarnation, with the list's revision, so that the order in which lists arrive does not matter. */
  readonly #addresses = new BoundedMap<string, { readonly address: string; readonly revision: bigint }>(MAX_ADDRESSES);
  #isStopped = false;

  constructor({ leaf, agent }: LeafConfig, deps: SiteProxyTunnelsDeps) {
    const { domain, tls, refusal, log } = deps;
    this.#deps = deps;
    const discovery = new GreedyDiscovery(defaultSiteConfig(leaf, agent), SYSTEM_RANDOM, SYSTEM_CLOCK.now());
    this.runner = new AgentRunner(discovery, new DialFence(), SYSTEM_CLOCK, this);
    this.lanes = new SpareLanePool({
      root: '',
      findAddress: (proxy) => this.#reached.get(proxy),
      proxy: undefined,
      domain,
      tls,
      refusal,
      onFailed: (failure) => log.warn(EVENT.laneFailed, failure),
    });
    this.runner.start();
  }

  /** Applies a verified list. */
  listed(list: SiteList): void {
    const { revision } = list;
    for (const { id, incarnation, address } of list.proxies) {
      const key = `${id} ${incarnation}`;
      if (revision >= (this.#addresses.get(key)?.revision ?? 0n)) this.#addresses.set(key, { address, revision });
    }
    this.runner.feed({ type: 'listReceived', snapshot: list });
  }

  /** Closes the tunnels at once, and leaves their connections open for the agent's next process. */
  closeForHandover(): void {
    this.#isStopped = true;
    this.runner.stop();
    for (const dial of this.#dials.values()) dial.abort();
    for (const tunnel of this.tunnels.values()) tunnel.closeForHandover();
  }

  perform(effect: LeafEffect): void {
    if (effect.type === 'dial') void this.#dial(effect);
    if (effect.type === 'cancelDial') this.#dials.get(effect.dial)?.abort();
    if (effect.type === 'closeTunnel') this.tunnels.get(effect.tunnel)?.close(effect.reason, effect.deadline);
  }

  async #dial({ dial, target, replaces, deadline }: Extract<LeafEffect, { type: 'dial' }>): Promise<void> {
    const { log, dialDeps, buildHello, describeOffer } = this.#deps;
    const id = `s${dial}`;
    if (target === undefined || !isTunnelId(id)) throw new Error('assertion failed: invalid dial of a site proxy');
    const entry = this.runner.discovery.status().entries.find(({ proxy }) => proxy === target);
    const root = this.#addresses.get(`${target} ${entry?.incarnation}`)?.address ?? this.#reached.get(target) ?? '';
    const abort = new AbortController();
    this.#dials.set(dial, abort);
    const hello = buildHello(id, target, replaces);
    const limits = { timeoutMs: Math.max(1, deadline - performance.now()), signal: abort.signal };
    const result = await attach({ ...this.#deps, ...limits, root, hello, proxy: undefined, denied: () => undefined });
    this.#dials.delete(dial);
    if (result.kind === 'failed') {
      const { reason, detail, retryAfterMs } = result;
      if (!abort.signal.aborted)
        log[this.#failing.has(target) ? 'debug' : 'warn'](EVENT.siteProxyUnreachable, {
          proxy: target,
          address: root,
          detail,
        });
      this.#failing.add(target);
      return this.runner.feed({ type: 'dialFailed', dial, reason, retryAfterMs });
    }
    const { attached } = result;
    if (this.#isStopped) return attached.channel.close();
    const { proxy, incarnation } = attached;
    this.#failing.delete(proxy);
    this.#reached.set(proxy, root);
    const tunnel = new AgentTunnel(id, attached, { ...dialDeps, lanes: this.lanes }, this);
    this.tunnels.set(id, tunnel);
    // The nodes may have changed since the hello was sent.
    tunnel.offer(describeOffer());
    log.info(EVENT.siteProxyConnected, { proxy, address: root });
    this.runner.feed({ type: 'tunnelEstablished', dial, tunnel: id, proxy, incarnation, via: undefined });
  }

  received(tunnel: AgentTunnel, message: DiscoveryMessage): void {
    const event: LeafEvent | string =
      message.$case === 'discoveryRequest' ? 'a site proxy must not send gossip' : toLeafEvent(tunnel.id, message);
    if (typeof event === 'string') this.rejected(tunnel, event);
    else this.runner.feed(event);
  }

  policyReceived(tunnel: AgentTunnel, message: PolicyMessage): Promise<void> {
    return this.#deps.owner.policyReceived(tunnel, message);
  }

  rejected(tunnel: AgentTunnel, detail: string): void {
    this.#deps.owner.rejected(tunnel, detail);
  }

  ended(tunnel: AgentTunnel, end: TunnelCloseInfo): void {
    const { graceful, reason } = end;
    this.tunnels.delete(tunnel.id);
    this.#deps.log.info(EVENT.tunnelClosed, { tunnel: tunnel.id, proxy: tunnel.attached.proxy, graceful, reason });
    this.runner.feed({ type: 'tunnelClosed', tunnel: tunnel.id, ...end });
    this.#deps.onClosed();
  }
}
