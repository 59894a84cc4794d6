import { isUdp } from '@xylem/base';
import { connectNode, openUdpFlow } from '../nodes/connect.ts';
import { NodeEndpoint } from '../nodes/endpoints.ts';
import type { NodeProtocol } from './protocol.ts';

/** Forwards TCP or UDP without reading it. It is the only protocol that is not a feature. */
export const PLAIN_PROTOCOL: NodeProtocol = {
  name: 'plain',
  takesEarlyData: true,
  async open(dial) {
    const result = await (isUdp(dial.issued.request.port) ? openUdpFlow(dial) : connectNode(dial));
    if (result.kind === 'failed') return result;
    const side = 'socket' in result ? new NodeEndpoint(result.socket) : result.side;
    return { kind: 'connected', side, endsInAgent: false };
  },
};
