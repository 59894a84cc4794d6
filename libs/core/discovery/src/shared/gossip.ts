import type { Incarnation, LeafId, ProxyId } from '@xylem/base';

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

/** The wire fields of a Statement. */
interface StatementFields {
  readonly statement: string;
  readonly placementStatement?: string | undefined;
  readonly addressStatement?: string | undefined;
}

export function joinStatement({ statement, placementStatement, addressStatement }: StatementFields): Statement {
  return [statement, placementStatement, addressStatement].join(' ').trimEnd();
}

export function splitStatement(joined: Statement): StatementFields {
  const [statement = '', placementStatement, addressStatement] = joined.split(' ');
  return {
    statement,
    ...(placementStatement && { placementStatement }),
    ...(addressStatement && { addressStatement }),
  };
}

/**
 * The exact root proxy membership at `revision`, which root proxies gossip to agents. Snapshots may be lost, duplicated,
 * delayed or reordered in transit.
 */
export interface MembershipSnapshot {
  /** Store revision, which orders snapshots. */
  readonly revision: bigint;
  readonly proxies: readonly ProxyRecord[];
  /** Absent if agents connect to every root proxy. On the wire it is part of the statement. */
  readonly placement?: Placement;
  readonly statement?: Statement;
}

/** Limits each agent to some of the root proxies. */
export interface Placement {
  /** Number of root proxies per agent. */
  readonly tunnels: number;
  /** The zone of each root proxy, in the order of their IDs. */
  readonly zones: readonly number[];
}

/** A root proxy that is bound to one leaf cluster. */
export interface SiteProxyRecord extends ProxyRecord {
  /** The host:port at which the leaf cluster's agents reach it, without the load balancer. */
  readonly address: string;
}

/** The exact site proxies of one leaf cluster at `revision`. Only the agents of that leaf cluster receive it. */
export interface SiteList {
  readonly site: LeafId;
  readonly revision: bigint;
  readonly proxies: readonly SiteProxyRecord[];
  readonly statement?: Statement;
}
