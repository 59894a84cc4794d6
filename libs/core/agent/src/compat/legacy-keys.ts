import { LEGACY_TLS_KEYS } from '@xylem/service';
import type { LegacyKeys } from '@xylem/service';

/** Leaf agent keys of 0.1. Documented in docs/reference/compatibility.md. */
export const AGENT_LEGACY_KEYS: LegacyKeys = {
  ...LEGACY_TLS_KEYS,
  steering: {
    status: 'ignored',
    reason:
      "the agent always sends the root proxy's name in the TLS server name, which works with any TCP load balancer",
  },
};
