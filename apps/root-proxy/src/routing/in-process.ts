import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { SocketEndpoint } from '@xylem/connection';
import type { DialOutcome, Endpoint } from '@xylem/connection';
import type { DialRouter, OpenConnection } from './router.ts';
import type { RouterDialRequest } from './types.ts';

/** Reports a failed dial. The message is suitable for users. */
export class NotConnectedError extends Error {
  readonly outcome: Exclude<DialOutcome, 'connected'>;

  constructor(outcome: Exclude<DialOutcome, 'connected'>, detail: string) {
    super(detail === '' ? outcome : detail);
    this.outcome = outcome;
  }
}

/** Dials on behalf of a user whose connection terminates in this process. Rejects with a NotConnectedError. */
export async function dialInProcess(
  dials: Pick<DialRouter, 'dial'>,
  order: Omit<RouterDialRequest, 'hops' | 'timeoutMs'>,
): Promise<OpenConnection> {
  const answer = await dials.dial({ ...order, hops: 0, timeoutMs: 0 }).answer;
  if (answer.outcome === 'connected') return answer.connection;
  throw new NotConnectedError(answer.outcome, answer.detail);
}

/**
 * Exposes a connection as an in-process stream.
 *
 * @param node The node side of the connection.
 */
export function toDuplexStream(connection: OpenConnection, node?: Endpoint): Duplex {
  const [near, far] = duplexPair();
  near.once('close', () => far.destroy());
  far.once('close', () => near.destroy());
  connection.carry(new SocketEndpoint(near), node);
  return far;
}
