/** Decodes what an `Open` message asks the agent to do. Nothing in it is authenticated yet. */
import { isStandbyRequest } from '@xylem/connection';
import type { carry } from '@xylem/wire';

export type DialPurpose =
  /** A new connection to the node. */
  | { readonly kind: 'connect' }
  /** A sealed lane, on which the user then dials again. */
  | { readonly kind: 'sealed-lane' }
  /** A standby channel, which keeps a client's idle connections alive until they get new lanes. */
  | { readonly kind: 'standby' }
  /** A new lane for a connection that is open. */
  | { readonly kind: 'resume'; readonly attempt: number }
  /** A grant without a connection to the node, for a root proxy. The grant lasts as long as the lane is open. */
  | { readonly kind: 'grant-only' }
  /** A timed TCP handshake with the node. The user gets no connection to it. */
  | { readonly kind: 'probe' };

export interface DialRequest {
  readonly open: carry.Open;
  readonly purpose: DialPurpose;
  /** The connection's ID in logs. */
  readonly connection: string;
  readonly node: string;
  /** Port 0 selects the node's only TCP port. */
  readonly port: number;
  readonly timeoutMs: number;
  /** The root proxy at the other end of the lane. */
  readonly proxy: string;
  readonly isOnSealedLane: boolean;
}

/** Connect timeout for a dial that does not specify one. */
const DEFAULT_TIMEOUT_MS = 10_000;
const MAX_TIMEOUT_MS = 60_000;

export function decodeOpen(open: carry.Open, proxy: string, isOnSealedLane: boolean): DialRequest {
  return {
    open,
    purpose: decodePurpose(open),
    connection: open.claim?.connection ?? '',
    node: open.target?.node ?? '',
    port: open.target?.port ?? 0,
    timeoutMs: open.timeoutMs === 0 ? DEFAULT_TIMEOUT_MS : Math.min(open.timeoutMs, MAX_TIMEOUT_MS),
    proxy,
    isOnSealedLane,
  };
}

function decodePurpose({ seal, resume, grantOnly, probe }: carry.Open): DialPurpose {
  if (seal !== undefined) return { kind: 'sealed-lane' };
  if (isStandbyRequest(resume)) return { kind: 'standby' };
  if (resume !== undefined) return { kind: 'resume', attempt: resume.attempt };
  if (grantOnly === true) return { kind: 'grant-only' };
  return { kind: probe === true ? 'probe' : 'connect' };
}
