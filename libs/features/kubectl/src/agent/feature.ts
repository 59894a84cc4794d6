/** Offers the Kubernetes API server to kubectl, and impersonates each user there. */
import type { AgentContext, AgentFeature } from '@xylem/agent/feature';
import { EVENT } from '@xylem/service';
import { KubectlGateway } from './gateway.ts';

export function startKubectl(agent: AgentContext): AgentFeature {
  const { config, log } = agent;
  const terminals = new Set<(text: string) => void>();
  const gateway = new KubectlGateway(config.kubernetes, {
    ...agent,
    terminals,
    onProblem: (detail) => log.error(EVENT.recordingFailed, { detail }),
    onRelayRefused: (fields) => log.warn(EVENT.relayRefused, fields),
  });
  return {
    protocol: {
      name: 'kubernetes',
      takesEarlyData: false,
      open: ({ issued, connection, proxy }) => gateway.open(issued, connection, proxy),
    },
    notify: (text) => {
      for (const show of terminals) show(text);
    },
    finished: () => gateway.finished(),
  };
}
