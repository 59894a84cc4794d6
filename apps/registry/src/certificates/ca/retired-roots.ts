/**
 * Tracks the roots that a rotation has removed. Each signs a hand-over, a statement that names its successor, so that a
 * machine that missed the rotation can verify the active root.
 */
import { AUTHORITY_PREFIX, MAX_CA_HANDOVERS, activeRoot, signHandover } from '@xylem/pki';
import type { CaHandoverChain, IdentityRecord, TrustRecord, TrustRoot } from '@xylem/pki';
import * as z from 'zod';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

/** These records are stored outside the trust record, because an older registry would drop them from it. */
export const RETIRED_ROOTS_PREFIX = `${AUTHORITY_PREFIX}retired-roots/`;

/**
 * Lifetime of a hand-over during a rotation that may still be rolled back. It is short because hand-overs cannot be
 * revoked.
 */
const PROVISIONAL_HANDOVER_MS = 60 * 60_000;

const retiredRoot = z.object({
  fingerprint: z.string(),
  pem: z.string(),
  notAfterMs: z.int(),
  retiredAtMs: z.int(),
  /** Fingerprint of the root that was active when this one was removed. */
  successor: z.string(),
  /**
   * The first trust bundle generation in which a machine with a certificate from this root also trusts the successor.
   */
  successorSince: z.int(),
  /** The signature of the hand-over. It is deleted when the key is declared compromised. */
  signature: z.string().optional(),
  /** The secret of the SSH keys, if the rotation passed it on to the successor. See `findSshSecret`. */
  ssh: z.object({ secret: z.base64(), roots: z.array(z.string()) }).optional(),
});

export type RetiredRoot = z.output<typeof retiredRoot>;

export const decodeRetiredRoot = jsonDecoder(retiredRoot);

/**
 * Predicts whether an offline service can renew when it reconnects: yes for `follows`, possibly for `unverified-key`,
 * and no otherwise.
 */
export type ReturnOutcome = 'follows' | 'unverified-key' | 'old-release' | 'no-handover';

export function openRetiredRoots(store: RegistryStore): Collection<RetiredRoot> {
  return new Collection(store, RETIRED_ROOTS_PREFIX, decodeRetiredRoot);
}

export function isCompromised({ signature }: RetiredRoot): boolean {
  return signature === undefined;
}

export function markCompromised({ signature: _signature, ssh: _ssh, ...root }: RetiredRoot): RetiredRoot {
  return root;
}

/** Builds the retirement record for `root`, with a signed hand-over to the active root. */
export function retireRoot(
  trust: TrustRecord,
  root: TrustRoot,
  nowMs: number,
  notAfterMs = root.notAfterMs,
): RetiredRoot {
  const { successor, signature } = signHandover(root, activeRoot(trust).fingerprint, notAfterMs);
  // Trust bundles have included the successor since the phase before `signing`. If the root is removed by rolling back
  // the rotation, every bundle that contained the root also contained the successor.
  const successorSince = root.state === 'previous' ? trust.generation - 1 : 0;
  const { fingerprint, pem } = root;
  return { fingerprint, pem, notAfterMs, retiredAtMs: nowMs, successor, successorSince, signature };
}

/**
 * Returns the hand-overs that lead to the active root. During a rotation, these include a hand-over from the other
 * trusted root.
 */
export function buildHandoverChain(
  trust: TrustRecord,
  retired: readonly RetiredRoot[],
  nowMs: number,
): CaHandoverChain {
  const links = keepConnected(trust, listLinks(trust, retired, nowMs));
  return {
    root: activeRoot(trust).pem,
    handovers: links.map(({ pem, successor, notAfterMs, signature = '' }) => ({
      root: pem,
      successor,
      notAfterMs,
      signature,
    })),
  };
}

/** Returns a function that predicts whether an offline service could renew, given these trusted and retired roots. */
export function predictReturns(
  trust: TrustRecord,
  retired: readonly RetiredRoot[],
  nowMs: number,
): (service: IdentityRecord) => ReturnOutcome {
  const links = keepConnected(trust, listLinks(trust, retired, nowMs));
  const active = activeRoot(trust).fingerprint;
  return ({ root, trust: generation, followsHandovers, isKeyUnverified }) => {
    if (root === active) return 'follows';
    const link = links.find(({ fingerprint }) => fingerprint === root);
    if (link === undefined) return 'no-handover';
    const trustsActive = link.successor === active && generation >= link.successorSince;
    if (!trustsActive && followsHandovers !== true) return 'old-release';
    // A certificate from a retired root can be renewed only if its key matches the identity's record.
    return isKeyUnverified === true ? 'unverified-key' : 'follows';
  };
}

function listLinks(trust: TrustRecord, retired: readonly RetiredRoot[], nowMs: number): readonly RetiredRoot[] {
  const provisional = trust.roots
    .filter(({ state, fingerprint }) => state !== 'active' && !retired.some((each) => each.fingerprint === fingerprint))
    .map((root) => retireRoot(trust, root, nowMs, nowMs + PROVISIONAL_HANDOVER_MS));
  // Omit hand-overs to a compromised root, because a restore can make such a root active again.
  const compromised = new Set(retired.filter(isCompromised).map(({ fingerprint }) => fingerprint));
  return [...provisional, ...retired].filter(
    (root) => !isCompromised(root) && !compromised.has(root.successor) && root.notAfterMs >= nowMs,
  );
}

/** Keeps the links from which the active root can be reached, nearest first. */
function keepConnected(trust: TrustRecord, links: readonly RetiredRoot[]): readonly RetiredRoot[] {
  const reached = new Set([activeRoot(trust).fingerprint]);
  const connected: RetiredRoot[] = [];
  for (const successor of reached) {
    for (const link of links.filter((each) => each.successor === successor && !reached.has(each.fingerprint))) {
      reached.add(link.fingerprint);
      connected.push(link);
    }
  }
  return connected.slice(0, MAX_CA_HANDOVERS);
}
