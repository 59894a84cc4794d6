import { escapeUnprintable } from '@xylem/base';
import type { TransportChoice } from '@xylem/net';
import type { Finding } from '@xylem/client/terminal/finding';

/** Describes the transport in use and the reason for it. A fallback is not an error, so the state is always `ok`. */
export function describeTransport({ transport, reason }: TransportChoice): Finding {
  return { state: 'ok', what: 'transport', text: `${transport} (${escapeUnprintable(reason)})` };
}
