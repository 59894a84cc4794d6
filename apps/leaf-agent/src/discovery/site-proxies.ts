import { AgentRunner, DialFence, GreedyDiscovery, defaultSiteConfig } from '@xylem/discovery';
import type { AgentHost, LeafConfig, LeafEffect, LeafEvent, SiteList } from '@xylem/discovery';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { ProxyId, TunnelId } from '@xylem/base';
import type { TlsSource } from '@xylem/pki';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { AgentTunnel, DiscoveryMessage, TunnelCloseInfo, TunnelOwner } from '../tunnel/agent-tunnel.ts';
import type { AttachOptions } from '../tunnel/attach.ts';
import { SpareLanePool } from '../tunnel/lanes.ts';
import type { PolicyMessage } from '../trust/policy-receiver.ts';
import { TunnelDialer } from './tunnel-dialer.ts';
import type { DialEffect, DialPlan, TunnelDialerDeps } from './tunnel-dialer.ts';
import { toLeafEvent } from './tunnel-events.ts';

export interface SiteProxyTunnelsDeps
  extends
    Pick<AttachOptions, 'domain' | 'refusal'>,
    Pick<TunnelDialerDeps, 'dialDeps' | 'describeOffer' | 'onDialled'> {
  readonly tls: TlsSource;
  readonly log: Log;
  readonly owner: Pick<TunnelOwner, 'policyReceived' | 'rejected'>;
  readonly buildHello: (tunnel: string, target: ProxyId, replaces: TunnelId | undefined) => AttachOptions['hello'];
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
  readonly dialer: TunnelDialer;
  readonly lanes: SpareLanePool;
  readonly #deps: SiteProxyTunnelsDeps;
  /** The address at which each site proxy was last reached. */
  readonly #reached = new Map<string, string>();
  /** The site proxies whose last dial has failed. Only the first failure is a warning. */
  readonly #failing = new Set<string>();
  /** By name and incarnation, with the list's revision, so that the order in which lists arrive does not matter. */
  readonly #addresses = new BoundedMap<string, { readonly address: string; readonly revision: bigint }>(MAX_ADDRESSES);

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
    this.dialer = new TunnelDialer({
      ...deps,
      idPrefix: 's',
      runner: this.runner,
      dialDeps: { ...deps.dialDeps, lanes: this.lanes },
      owner: this,
      plan: (id, effect) => this.#planDial(id, effect),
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

  perform(effect: LeafEffect): void {
    this.dialer.perform(effect);
  }

  #planDial(id: TunnelId, { target, replaces }: DialEffect): DialPlan {
    const { domain, tls, refusal, log, buildHello } = this.#deps;
    if (target === undefined) throw new Error('assertion failed: a dial of a site proxy has no target');
    const entry = this.runner.discovery.status().entries.find(({ proxy }) => proxy === target);
    const root = this.#addresses.get(`${target} ${entry?.incarnation}`)?.address ?? this.#reached.get(target) ?? '';
    return {
      root,
      proxy: undefined,
      domain,
      tls,
      hello: buildHello(id, target, replaces),
      refusal,
      denied: () => undefined,
      onFailed: (_event, { detail }, isCancelled) => {
        const level = this.#failing.has(target) ? 'debug' : 'warn';
        if (!isCancelled) log[level](EVENT.siteProxyUnreachable, { proxy: target, address: root, detail });
        this.#failing.add(target);
      },
      onOpened: ({ proxy }) => {
        this.#failing.delete(proxy);
        this.#reached.set(proxy, root);
        log.info(EVENT.siteProxyConnected, { proxy, address: root });
      },
    };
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
    this.dialer.tunnels.delete(tunnel.id);
    this.#deps.log.info(EVENT.tunnelClosed, { tunnel: tunnel.id, proxy: tunnel.attached.proxy, graceful, reason });
    this.runner.feed({ type: 'tunnelClosed', tunnel: tunnel.id, ...end });
    this.#deps.onClosed();
  }
}
