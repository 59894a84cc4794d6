/**
 * The phases of a pool entry and the allowed transitions between them.
 *
 *   seeking   A dial starts as soon as a permit is free.
 *   dialling  A dial is in flight.
 *   backoff   The next dial is due at `until`.
 *   claiming  The tunnel is open, but the root proxy has not answered the claim.
 *   claimed   This agent holds the claim.
 *   standby   Another agent of the leaf cluster holds the claim, and this tunnel is waiting for promotion.
 *   retiring  The root proxy is draining, and the tunnel is still open.
 *   retired   The root proxy is draining, and any tunnel to it is closing or closed.
 *   gone      The root proxy has left the cluster. The entry is removed at `until`.
 */
import { assert } from '@xylem/base';
import type { AgentId, DialId, ProxyId, TunnelId, Instant } from '@xylem/base';
import type { PoolEntryStatus } from './types.ts';

export type PoolPhase =
  | { readonly kind: 'seeking' }
  | { readonly kind: 'dialling'; readonly dial: DialId }
  | {
      readonly kind: 'backoff';
      readonly until: Instant;
      /**
       * Whether the root proxy requested the delay. A requested delay is never shortened, and the entry does not count
       * as needing a dial.
       */
      readonly isRequested: boolean;
      readonly why: string;
    }
  | {
      readonly kind: 'claiming';
      readonly tunnel: TunnelId;
      readonly until: Instant;
      /**
       * Whether the claim was granted by an incarnation that appears to be stale. The grant is not accepted until the
       * incarnation is shown to be current.
       */
      readonly granted: boolean;
    }
  | { readonly kind: 'claimed'; readonly tunnel: TunnelId }
  | { readonly kind: 'standby'; readonly tunnel: TunnelId; readonly holder: AgentId }
  | {
      readonly kind: 'retiring';
      readonly tunnel: TunnelId;
      /** End of this agent's random delay within the drain's spread period. Undefined once it has passed. */
      readonly actAt: Instant | undefined;
      /** Latest time at which the agent starts closing the tunnel. */
      readonly closeBy: Instant;
      readonly deadline: Instant;
    }
  | { readonly kind: 'retired' }
  | { readonly kind: 'gone'; readonly until: Instant };

export type PhaseKind = PoolPhase['kind'];

const UNCONNECTED_ENDS = ['claiming', 'retired', 'gone'] as const;

/** Allowed phase transitions. Any other transition is a bug. */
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

export function assertPhaseTransition(proxy: ProxyId, from: PhaseKind, to: PhaseKind): void {
  assert(
    MOVES[from].includes(to),
    `invalid state transition for the connection to root proxy ${proxy}: ${from} to ${to}`,
  );
}

export function needsDial(phase: PoolPhase): boolean {
  if (phase.kind === 'backoff') return !phase.isRequested;
  return phase.kind === 'seeking' || phase.kind === 'dialling';
}

export function getPhaseTunnel(phase: PoolPhase): TunnelId | undefined {
  return 'tunnel' in phase ? phase.tunnel : undefined;
}

/** Reports whether the phase has a usable tunnel, meaning one whose root proxy is neither stale nor draining. */
export function isConnected(phase: PoolPhase): boolean {
  return phase.kind === 'claimed' || phase.kind === 'standby' || (phase.kind === 'claiming' && !phase.granted);
}

/** Returns the time at which the phase times out, if it does. */
export function phaseDeadline(phase: PoolPhase): Instant | undefined {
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

/** Maps a phase to its reported state and the reason why the root proxy is not claimed. */
export function describePhase(phase: PoolPhase): Pick<PoolEntryStatus, 'state' | 'why'> {
  switch (phase.kind) {
    case 'seeking':
      return { state: 'seeking', why: 'waiting to dial' };
    case 'dialling':
      return { state: 'seeking', why: 'dial in progress' };
    case 'claiming':
      return !phase.granted
        ? { state: 'seeking', why: 'connected, waiting for the claim response' }
        : { state: 'seeking', why: 'the root proxy granted the claim under an outdated registration' };
    case 'backoff':
      return { state: 'backoff', why: phase.why };
    case 'claimed':
      return { state: 'claimed', why: '' };
    case 'standby':
      return { state: 'standby', why: `the claim is held by agent ${phase.holder}; this agent is on standby` };
    case 'retiring':
      return { state: 'draining', why: 'the root proxy is draining; still connected' };
    case 'retired':
      return { state: 'draining', why: 'the root proxy is draining' };
    case 'gone':
      return { state: 'gone', why: 'the root proxy has left the cluster' };
  }
}
