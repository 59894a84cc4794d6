/**
 * The life of a pool entry, as a union of phases and one table of moves.
 *
 *   seeking   wanted, a dial starts as soon as a permit is free
 *   dialling  a dial for it is in flight
 *   backoff   wanted, the next dial is due at `until`
 *   claiming  a tunnel is up, the proxy has not answered the claim
 *   claimed   this agent serves the proxy
 *   standby   another agent of the leaf cluster holds it; our tunnel waits for promotion
 *   retiring  the proxy announced its drain, our tunnel is still open
 *   retired   it drains; we have nothing open or only a tunnel that is closing
 *   gone      evidence says that it is no member any more; forgotten at `until`
 */
import { assert } from '@xylem/base';
import type { AgentId, DialId, ProxyId, TunnelId, Instant } from '@xylem/base';
import type { PoolEntryStatus } from './types.ts';

export type Phase =
  | { readonly kind: 'seeking' }
  | { readonly kind: 'dialling'; readonly dial: DialId }
  | {
      readonly kind: 'backoff';
      readonly until: Instant;
      /** The other side asked for this wait: it is not ours to shorten, and the entry is not wanted meanwhile. */
      readonly asked: boolean;
      readonly why: string;
    }
  | {
      readonly kind: 'claiming';
      readonly tunnel: TunnelId;
      readonly until: Instant;
      /** Granted, but by an incarnation that is older than one we know: believed only when proved. */
      readonly granted: boolean;
    }
  | { readonly kind: 'claimed'; readonly tunnel: TunnelId }
  | { readonly kind: 'standby'; readonly tunnel: TunnelId; readonly holder: AgentId }
  | {
      readonly kind: 'retiring';
      readonly tunnel: TunnelId;
      /** End of this agent's random part of the spread; undefined when it has passed. */
      readonly actAt: Instant | undefined;
      /** Latest instant to leave by our own will. */
      readonly closeBy: Instant;
      readonly deadline: Instant;
    }
  | { readonly kind: 'retired' }
  | { readonly kind: 'gone'; readonly until: Instant };

export type PhaseKind = Phase['kind'];

const UNCONNECTED_ENDS = ['claiming', 'retired', 'gone'] as const;

/** Every move that can happen. Anything else is our bug. */
const MOVES: Readonly<Record<PhaseKind, readonly PhaseKind[]>> = {
  seeking: ['dialling', 'backoff', ...UNCONNECTED_ENDS],
  dialling: ['seeking', 'backoff', ...UNCONNECTED_ENDS],
  backoff: ['seeking', 'backoff', ...UNCONNECTED_ENDS],
  claiming: ['claiming', 'claimed', 'standby', 'backoff', 'retiring', 'retired', 'gone'],
  claimed: ['claiming', 'claimed', 'standby', 'backoff', 'retiring', 'retired', 'gone'],
  standby: ['claiming', 'claimed', 'standby', 'backoff', 'retiring', 'retired', 'gone'],
  retiring: ['claiming', 'retiring', 'retired', 'backoff', 'gone'],
  retired: ['seeking', 'backoff', ...UNCONNECTED_ENDS],
  gone: ['seeking', 'claiming', 'retired', 'gone'],
};

export function assertMove(proxy: ProxyId, from: PhaseKind, to: PhaseKind): void {
  assert(MOVES[from].includes(to), `pool entry ${proxy} cannot go from ${from} to ${to}`);
}

/** Whether a dial would be for an entry in this phase. */
export function isWanted(phase: Phase): boolean {
  if (phase.kind === 'backoff') return !phase.asked;
  return phase.kind === 'seeking' || phase.kind === 'dialling';
}

/** The tunnel that carries the phase, if it has one. */
export function tunnelOf(phase: Phase): TunnelId | undefined {
  return 'tunnel' in phase ? phase.tunnel : undefined;
}

/** Whether the entry's tunnel is one to live on: gossip flows and nobody has announced its end. */
export function isConnected(phase: Phase): boolean {
  return phase.kind === 'claimed' || phase.kind === 'standby' || (phase.kind === 'claiming' && !phase.granted);
}

/** The deadline of the phase itself. */
export function phaseDeadline(phase: Phase): Instant | undefined {
  switch (phase.kind) {
    case 'backoff':
    case 'claiming':
    case 'gone':
      return phase.until;
    case 'retiring':
      return phase.actAt ?? phase.closeBy;
    case 'seeking':
    case 'dialling':
    case 'claimed':
    case 'standby':
    case 'retired':
      return undefined;
  }
}

/** How a phase is shown: the names of PoolEntryStatus, and why it is not claimed. */
export function describePhase(phase: Phase): Pick<PoolEntryStatus, 'state' | 'why'> {
  switch (phase.kind) {
    case 'seeking':
      return { state: 'seeking', why: 'waits for a permit or a connection' };
    case 'dialling':
      return { state: 'seeking', why: 'a dial is in flight' };
    case 'claiming':
      return !phase.granted
        ? { state: 'seeking', why: 'connected, the claim is not answered yet' }
        : { state: 'seeking', why: 'the proxy answered with an old incarnation' };
    case 'backoff':
      return { state: 'backoff', why: phase.why };
    case 'claimed':
      return { state: 'claimed', why: '' };
    case 'standby':
      return { state: 'standby', why: `held by agent ${phase.holder}, this one stands by` };
    case 'retiring':
      return { state: 'draining', why: 'the proxy drains; still attached' };
    case 'retired':
      return { state: 'draining', why: 'the proxy drains' };
    case 'gone':
      return { state: 'gone', why: 'no longer a member' };
  }
}
