import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { parseHostPort } from '@xylem/net';

/** Relays TCP connections from a loopback port, and delays what their clients send. It cannot delay a TCP handshake. */
export class DelayingRelay {
  /** The host:port to which new connections are relayed. */
  target = '';
  delayMs = 0;
  readonly #server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => this.#relay(client));

  static async start(): Promise<DelayingRelay> {
    const relay = new DelayingRelay();
    await once(relay.#server.listen(0, '127.0.0.1').unref(), 'listening');
    return relay;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Sets the target, and returns the relay's own address. */
  leadTo(target: string): string {
    this.target = target;
    return this.address;
  }

  #relay(client: Socket): void {
    const to = parseHostPort(this.target) ?? assert.fail(`${this.target} is not host:port`);
    const upstream = connect({ ...to, noDelay: true, allowHalfOpen: true });
    let queue: Promise<unknown> = Promise.resolve();
    const later = (step: () => unknown): void => {
      queue = Promise.all([queue, this.delayMs > 0 && delay(this.delayMs)]).then(step);
    };
    client.on('data', (chunk) => later(() => upstream.write(chunk))).on('end', () => later(() => upstream.end()));
    client.on('error', () => upstream.destroy());
    upstream.on('error', () => client.destroy()).pipe(client);
  }
}
