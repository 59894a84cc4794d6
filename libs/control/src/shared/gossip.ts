import type { Incarnation, ProxyId } from '@xylem/base';

export type ProxyState = 'ready' | 'draining';

/** One root proxy in a membership snapshot. */
export interface ProxyRecord {
  readonly id: ProxyId;
  readonly incarnation: Incarnation;
  readonly state: ProxyState;
}

/**
 * A registry's signature over the member list at a revision. The state machines forward it as an opaque value, and the
 * leaf agent verifies it.
 */
export type Statement = string;

/**
 * The exact root proxy membership at `revision`, which root proxies gossip to agents. Snapshots may be lost, duplicated,
 * delayed or reordered in transit.
 */
export interface MembershipSnapshot {
  /** Store revision, which orders snapshots. */
  readonly revision: bigint;
  readonly proxies: readonly ProxyRecord[];
  readonly statement?: Statement;
}
