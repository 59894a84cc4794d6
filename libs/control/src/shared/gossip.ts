import type { Incarnation, ProxyId } from '@xylem/base';

export type ProxyState = 'ready' | 'draining';

/** What gossip says of one root proxy. */
export interface ProxyRecord {
  readonly id: ProxyId;
  readonly incarnation: Incarnation;
  readonly state: ProxyState;
}

/**
 * What a registry signed about the member list as of a revision. Opaque to the cores, which only pass it on; agents'
 * shells say what it is worth. Absent where nobody signs.
 */
export type Statement = string;

/**
 * The exact membership as of `revision`: what a root proxy tells agents of the others (gossip). It may be lost, repeated, delayed,
 * reordered on its way.
 */
export interface Snapshot {
  /** Of the store. It orders snapshots. */
  readonly revision: bigint;
  readonly proxies: readonly ProxyRecord[];
  readonly statement?: Statement;
}
