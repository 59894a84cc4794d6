import { isAgentId, isFencingToken, isIncarnation } from '@xylem/base';
import type { TunnelId } from '@xylem/base';
import type { LeafEvent } from '@xylem/discovery';
import type { DiscoveryMessage } from '../tunnel/agent-tunnel.ts';

/** Converts a control message to a discovery event. Returns an error string if the control message is invalid. */
export function toLeafEvent(
  id: TunnelId,
  message: Exclude<DiscoveryMessage, { $case: 'discoveryRequest' }>,
): LeafEvent | string {
  switch (message.$case) {
    case 'claimGranted':
      return { type: 'claimGranted', tunnel: id };
    case 'claimRecorded': {
      const { token, incarnation } = message.value;
      if (!isFencingToken(token) || !isIncarnation(incarnation))
        return 'the root proxy confirmed the claim with an invalid fencing token or registration number';
      return { type: 'claimRecorded', tunnel: id, token, incarnation };
    }
    case 'claimHeld':
      if (!isAgentId(message.value.holder))
        return 'the root proxy reported an invalid agent name as the holder of the claim';
      return { type: 'claimHeld', tunnel: id, holder: message.value.holder };
    case 'drain':
      return {
        type: 'drainAnnounced',
        tunnel: id,
        spreadMs: message.value.spreadMs,
        deadlineMs: message.value.deadlineMs,
      };
  }
}
