import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { SocketSide } from '@xylem/connection';
import type { DialOutcome, Side } from '@xylem/connection';
import type { DialRouter, OpenConnection } from './router.ts';
import type { RouterDialRequest } from './types.ts';

/** Why a dial opened no connection. The message is for the user. */
export class NotConnectedError extends Error {
  readonly outcome: Exclude<DialOutcome, 'connected'>;

  constructor(outcome: Exclude<DialOutcome, 'connected'>, detail: string) {
    super(detail === '' ? outcome : detail);
    this.outcome = outcome;
  }
}

/** Dials for a user whom this process serves itself. Rejects with a NotConnectedError. */
export async function dialInProcess(
  dials: Pick<DialRouter, 'dial'>,
  order: Omit<RouterDialRequest, 'hops' | 'timeoutMs'>,
): Promise<OpenConnection> {
  const answer = await dials.dial({ ...order, hops: 0, timeoutMs: 0 }).answer;
  if (answer.outcome === 'connected') return answer.connection;
  throw new NotConnectedError(answer.outcome, answer.detail);
}

/** Joins a connection that ends in this process instead of at a socket. @param node The node's side of it. */
export function toDuplexStream(connection: OpenConnection, node?: Side): Duplex {
  const [near, far] = duplexPair();
  near.once('close', () => far.destroy());
  far.once('close', () => near.destroy());
  connection.carry(new SocketSide(near), node);
  return far;
}
