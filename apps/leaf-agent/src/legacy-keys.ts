import type { LegacyKeys } from '@xylem/service';

/** Leaf agent keys of format 1. Documented in docs/reference/compatibility.md. */
export const LEGACY_KEYS: LegacyKeys = {
  'tls.ca': { status: 'refused', remedy: 'is not supported; set identity.dir' },
  'tls.cert': { status: 'refused', remedy: 'is not supported; set identity.dir' },
  'tls.key': { status: 'refused', remedy: 'is not supported; set identity.dir' },
  steering: {
    status: 'ignored',
    reason: 'the agent always names the root proxy in the TLS server name, which works with any TCP load balancer',
  },
};
