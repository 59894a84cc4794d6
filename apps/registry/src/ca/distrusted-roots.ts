import { MAX_CA_HANDOVERS, TRUST_KEY, decodeTrust } from '@xylem/pki';
import type { StoreMirror } from '../store/mirror.ts';
import { RETIRED_ROOTS_PREFIX, decodeRetiredRoot, isCompromised } from './retired-roots.ts';

interface Reading {
  readonly trust: string | undefined;
  readonly bundle: string;
}

/** The last result for each list of retired roots, because it is asked for after every change of the store. */
const readings = new WeakMap<readonly string[], Reading>();

/**
 * Returns the roots whose keys were declared compromised, as a PEM bundle. It has only the latest ones, because leaf
 * policies list them. A restore can make such a root trusted again, and it is then left out until it has been removed.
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
