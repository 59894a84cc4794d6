import type { IdentityRecord, RotationPhase, TrustRecord, TrustRoot } from './types.ts';

/** Allowed clock skew when deciding that a login has expired and cannot block a rotation. */
const CLOCK_TOLERANCE_MS = 60_000;

const USER_PREFIX = 'user/';

export type NewRoot = Omit<TrustRoot, 'state'>;

export function createInitialTrust(root: NewRoot): TrustRecord {
  return { phase: 'steady', generation: 1, roots: [{ ...root, state: 'active' }] };
}

export function activeRoot(trust: TrustRecord): TrustRoot {
  const active = trust.roots.find(({ state }) => state === 'active');
  if (active === undefined) throw new Error('assertion failed: no root is active');
  return active;
}

/** Returns all trusted roots, the active one first. */
export function trustedRoots(trust: TrustRecord): readonly TrustRoot[] {
  const active = activeRoot(trust);
  return [active, ...trust.roots.filter((root) => root !== active)];
}

export function trustPem(trust: TrustRecord): string {
  return trustedRoots(trust)
    .map(({ pem }) => pem)
    .join('');
}

export function needsNewRoot(trust: TrustRecord): boolean {
  return trust.phase === 'steady';
}

/** Advances the rotation by one phase. Starting a rotation requires the new root as the second argument. */
export function advanceRotation(trust: TrustRecord, newRoot: NewRoot | undefined): TrustRecord {
  const active = activeRoot(trust);
  switch (trust.phase) {
    case 'steady': {
      if (newRoot === undefined) throw new Error('assertion failed: starting a rotation requires a new root');
      return { phase: 'trusted', generation: trust.generation + 1, roots: [active, { ...newRoot, state: 'next' }] };
    }
    case 'trusted':
      return swapActiveRoot(trust, 'signing');
    case 'signing':
      return { phase: 'steady', generation: trust.generation + 1, roots: [active] };
  }
}

/** Rolls the rotation back by one phase. Returns undefined if no rotation is in progress. */
export function rollBackRotation(trust: TrustRecord): TrustRecord | undefined {
  const active = activeRoot(trust);
  switch (trust.phase) {
    case 'steady':
      return undefined;
    case 'trusted':
      return { phase: 'steady', generation: trust.generation + 1, roots: [active] };
    case 'signing':
      return swapActiveRoot(trust, 'trusted');
  }
}

/** The fields of an issued certificate that affect rotation. A user has one certificate per login. */
export type CertificateHolder = Pick<IdentityRecord, 'identity' | 'root' | 'trust' | 'notAfterMs' | 'revoked'>;

/** The identities that a rotation step would lock out. */
export interface RotationBlockers {
  /** Agents and root proxies, sorted by name. Running ones renew within half a certificate lifetime. */
  readonly members: readonly string[];
  /** Users, sorted by name. They receive the new trust bundle only at their next login. */
  readonly users: readonly string[];
  /** Time by which all affected user certificates will have expired, or 0 if there are none. */
  readonly usersUntilMs: number;
}

/**
 * Finds the identities that a rotation step would lock out: those whose certificate predates the current trust bundle
 * or chains to a root that the step removes. Revoked identities and expired logins are ignored. A service with an
 * expired certificate is included, because it might just be switched off.
 */
export function findRotationBlockers(
  trust: TrustRecord,
  holders: readonly CertificateHolder[],
  direction: 'forward' | 'back',
  nowMs: number,
): RotationBlockers {
  const { fingerprint } = activeRoot(trust);
  const isTrusted = (root: string): boolean => trust.roots.some((each) => each.fingerprint === root);
  const isBehind = ({ root, trust: knownGeneration }: CertificateHolder): boolean => {
    const foreign = root !== fingerprint;
    switch (trust.phase) {
      case 'steady':
        return false;
      case 'trusted':
        return direction === 'forward' ? knownGeneration < trust.generation : foreign && isTrusted(root);
      case 'signing':
        return direction === 'forward' && (foreign || knownGeneration < trust.generation);
    }
  };
  const isUser = ({ identity }: CertificateHolder): boolean => identity.startsWith(USER_PREFIX);
  const isOver = (one: CertificateHolder): boolean => isUser(one) && one.notAfterMs <= nowMs - CLOCK_TOLERANCE_MS;
  const left = holders.filter((one) => one.revoked === undefined && !isOver(one) && isBehind(one));
  const users = left.filter(isUser);
  const names = (those: typeof left): readonly string[] => [...new Set(those.map(({ identity }) => identity))].sort();
  return {
    members: names(left.filter((each) => !isUser(each))),
    users: names(users),
    usersUntilMs:
      users.length === 0
        ? 0
        : users.reduce((latest, { notAfterMs }) => Math.max(latest, notAfterMs), 0) + CLOCK_TOLERANCE_MS,
  };
}

/** Makes the other root active. Both remain trusted. */
function swapActiveRoot(trust: TrustRecord, phase: RotationPhase): TrustRecord {
  const other = phase === 'signing' ? 'previous' : 'next';
  const roots = trust.roots.map((root): TrustRoot => ({ ...root, state: root.state === 'active' ? other : 'active' }));
  return { phase, generation: trust.generation + 1, roots };
}
