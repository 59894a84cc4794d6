import { MAX_CA_HANDOVERS, TRUST_KEY, decodeTrust } from '@xylem/pki';
import type { StoreMirror } from '../../store/mirror.ts';
import { RETIRED_ROOTS_PREFIX, decodeRetiredRoot, isCompromised } from './retired-roots.ts';

interface Reading {
  readonly trust: string | undefined;
  readonly bundle: string;
}

/**
 * Caches the result of `readDistrustedRoots` per list of retired roots, because that function runs after every store
 * change.
 */
const readings = new WeakMap<readonly string[], Reading>();

/**
 * Returns the roots whose keys were declared compromised, as a PEM bundle. Only the latest `MAX_CA_HANDOVERS` are
 * included, because every leaf policy lists them. A root that a restore has made trusted again is omitted until it is
 * removed.
 */
export function readDistrustedRoots(mirror: Pick<StoreMirror, 'get' | 'under'>): string {
  const [texts, trust] = [mirror.under(RETIRED_ROOTS_PREFIX), mirror.get(TRUST_KEY)];
  const known = readings.get(texts);
  if (known !== undefined && known.trust === trust) return known.bundle;
  const trusted = decodeTrust(trust ?? '')?.roots ?? [];
  const bundle = texts
    .flatMap((text) => decodeRetiredRoot(text) ?? [])
    .filter((root) => isCompromised(root) && !trusted.some(({ fingerprint }) => fingerprint === root.fingerprint))
    .sort((a, b) => b.retiredAtMs - a.retiredAtMs)
    .slice(0, MAX_CA_HANDOVERS)
    .map(({ pem }) => pem)
    .join('');
  readings.set(texts, { trust, bundle });
  return bundle;
}
