import { LEGACY_TLS_KEYS } from '@xylem/service';
import type { LegacyKeys } from '@xylem/service';

const NO_JOIN = 'registries no longer join, because they get their certificates from the shared store; remove the key';

/** Registry keys of 0.1. Documented in docs/reference/compatibility.md. */
export const REGISTRY_LEGACY_KEYS: LegacyKeys = {
  ...LEGACY_TLS_KEYS,
  'identity.dir': { status: 'ignored', reason: NO_JOIN },
  'identity.tokenFile': { status: 'ignored', reason: NO_JOIN },
  'identity.enrol': { status: 'ignored', type: 'list', reason: NO_JOIN },
  'authority.dir': {
    status: 'deprecated',
    advice:
      'it is read only to migrate the CA key into the store; remove this setting after the first successful start',
  },
  'grants.offlineMs': {
    status: 'refused',
    type: 'number',
    harmless: [0],
    remedy:
      'configures standing grants, which were removed for security; remove the key: agents now authorize dials themselves for 15 minutes without a registry',
  },
  'grants.requireSigned': { status: 'deprecated' },
  'store.listen': {
    status: 'refused',
    remedy:
      'was removed for security: the embedded store no longer accepts connections; remove the key, and use etcd if several registries share a store',
  },
};
