import {
  DialFence,
  GreedyDiscovery,
  HandshakeScheduler,
  Liveness,
  RegistryLink,
  RootDiscovery,
  RegistryCore,
} from '@xylem/discovery';
import type { AgentCore, LeafConfig, RootConfig, RegistryConfig } from '@xylem/discovery';
import type { Host } from './host.ts';
import { LIVENESS } from './messages.ts';

/** Admits handshakes at the default rate, as if the root proxy had no CPU time to spare. */
export const ADMISSION = { handshakesPerSecond: 50, readUtilization: () => 1 } as const;

/** Factories for the state machines, called each time a process starts. */
export interface CoreFactories {
  readonly leaf: (config: LeafConfig, host: Host) => AgentCore;
  readonly root: (config: RootConfig, host: Host) => RootDiscovery;
  readonly link: (registries: readonly string[], host: Host) => RegistryLink;
  readonly registry: (config: RegistryConfig, host: Host) => RegistryCore;
  readonly handshakes: (host: Host) => Pick<HandshakeScheduler, 'request'>;
  /** Creates the fence with which an agent rejects stale dials. */
  readonly fence: () => DialFence;
  readonly agentLiveness: (host: Host) => Liveness;
  readonly proxyLiveness: (host: Host) => Liveness;
}

/** Factories for the unmodified production state machines. */
export const PRODUCTION_CORES: CoreFactories = {
  leaf: (config, host) => new GreedyDiscovery(config, host.random, host.now()),
  root: (config, host) => new RootDiscovery(config, host.random, host.now()),
  link: (registries, host) => new RegistryLink(registries, host.random, host.now()),
  registry: (config, host) => new RegistryCore(config, host.now()),
  handshakes: (host) => new HandshakeScheduler(host, ADMISSION),
  fence: () => new DialFence(),
  agentLiveness: (host) => new Liveness(LIVENESS, host.random, host.now()),
  proxyLiveness: (host) => new Liveness(LIVENESS, host.random, host.now()),
};
