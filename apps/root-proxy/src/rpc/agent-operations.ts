/** The operations that agents call to open tunnels, probe NAT timeouts and renew certificates. */
import { status } from '@grpc/grpc-js';
import { parseHostPort } from '@xylem/net';
import { StatusError } from '@xylem/grpc';
import { RateQuota } from '@xylem/base';
import { RenewalService, TunnelService } from '@xylem/wire';
import { now } from '@xylem/proxy/clock';
import type { TunnelServer } from '../tunnels/tunnel-server.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { operation, streamOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

/**
 * Certificate renewal rate limit per agent. Agents rarely need to renew, and each renewal costs a registry several
 * milliseconds.
 */
const RENEWALS_OF_AN_AGENT = { perSecond: 1, burst: 10 } as const;
const MAX_AGENTS = 20_000;

export interface AgentServices {
  readonly tunnelServer: TunnelServer;
  readonly link: Pick<RegistryChannel, 'unary'>;
  readonly renewals: RateQuota;
}

export function createRenewalQuota(): RateQuota {
  return new RateQuota(RENEWALS_OF_AN_AGENT, MAX_AGENTS);
}

export const AGENT_OPERATIONS: readonly Operation<AgentServices>[] = [
  streamOperation(TunnelService.attach, {
    caller: 'agent-or-share',
    handle: (stream, { tunnelServer, caller }) => tunnelServer.attach(stream, caller),
  }),
  operation(TunnelService.probeIdle, {
    caller: 'agent',
    handle: async ({ idleMs }, { tunnelServer, peer, caller: { leaf, agent } }) => ({
      isComplete: await tunnelServer.probeIdle(peer, `${leaf}/${agent}`, idleMs),
    }),
  }),
  operation(RenewalService.renew, {
    caller: 'agent',
    handle: ({ body }, { link, renewals, peer, caller: { leaf, agent } }) => {
      if (renewals.take(`${leaf}/${agent}`, now()).kind === 'refused')
        throw new StatusError(status.RESOURCE_EXHAUSTED, 'renewal rate limit exceeded for this agent; try again later');
      return link.unary(RenewalService.renew, { body, address: parseHostPort(peer.address)?.host ?? '' });
    },
  }),
];
