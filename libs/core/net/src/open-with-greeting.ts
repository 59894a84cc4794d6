import type { Socket } from 'node:net';
import { openTls } from './open-tls.ts';
import type { TlsDialOptions } from './open-tls.ts';
import { peek } from './peek.ts';

/** First byte of a TLS record that carries a handshake. */
const TLS_HANDSHAKE = 0x16;
/** Limits on waiting for the first handshake bytes. The dial's own timeout normally expires before this deadline. */
const PEEK_LIMITS = { deadlineMs: 60_000, maxBytes: 1 } as const;

/**
 * Opens one connection and sends `greeting`, after which the remote side starts the TLS handshake. Resolves when the
 * first handshake bytes have arrived, and leaves them unread. Rejects with a ConnectError.
 */
export function openWithGreeting(options: TlsDialOptions, greeting: Buffer): Promise<Socket> {
  return openTls({ ...options, isSingleUse: true }, (tcp) => {
    tcp.write(greeting);
    void peek(tcp, PEEK_LIMITS, (bytes) => ({ kind: 'seen', value: bytes[0] === TLS_HANDSHAKE })).then((first) =>
      first.kind === 'seen' && first.value ? tcp.emit('secureConnect') : tcp.destroy(),
    );
    return tcp;
  });
}
