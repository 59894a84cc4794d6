import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { connect } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import type { TlsMaterial } from '@xylem/pki';
import { within } from './deadline.ts';

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

export const FRAME = {
  data: 0x0,
  headers: 0x1,
  priority: 0x2,
  reset: 0x3,
  settings: 0x4,
  push: 0x5,
  ping: 0x6,
  goaway: 0x7,
  windowUpdate: 0x8,
  continuation: 0x9,
} as const;
export const END_STREAM = 0x1;
export const END_HEADERS = 0x4;

/** Encodes an HTTP/2 frame (RFC 9113, 4.1). */
export function frame(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

/** A header block of literals without indexing and without Huffman coding (RFC 7541 6.2.2). */
function literals(headers: Readonly<Record<string, string>>): Buffer {
  return Buffer.concat(
    Object.entries(headers).flatMap(([name, value]) => [Buffer.from([0x00]), text(name), text(value)]),
  );
}

/** The headers of a call. */
export function callHeaders(path: string, more: Readonly<Record<string, string>> = {}): Buffer {
  return literals({
    ':method': 'POST',
    ':scheme': 'https',
    ':path': path,
    ':authority': 'xylem',
    'content-type': 'application/grpc',
    te: 'trailers',
    ...more,
  });
}

function text(value: string): Buffer {
  const bytes = Buffer.from(value);
  if (bytes.length >= 127) throw new RangeError('the test writes short literals only');
  return Buffer.concat([Buffer.from([bytes.length]), bytes]);
}

/** A TLS connection on which the test writes raw HTTP/2 bytes. Responses are read and discarded. */
export class RawHttp2 {
  readonly socket: TLSSocket;
  readonly closed: Promise<void>;

  private constructor(socket: TLSSocket) {
    this.socket = socket;
    this.closed = new Promise((resolve) => void socket.once('close', () => resolve()));
    socket.on('error', () => undefined);
    socket.resume();
  }

  static async open(t: TestContext, port: number, tls: TlsMaterial, servername: string): Promise<RawHttp2> {
    const { ca, cert, key } = tls;
    const socket = connect({ host: '127.0.0.1', port, ca, cert, key, servername, ALPNProtocols: ['h2'] });
    t.after(() => socket.destroy());
    const raw = new RawHttp2(socket);
    await within(once(socket, 'secureConnect'), 'the handshake');
    return raw;
  }

  /** The connection preface and empty settings. */
  greet(): this {
    this.socket.write(Buffer.concat([Buffer.from(PREFACE), frame(FRAME.settings, 0, 0)]));
    return this;
  }

  write(...frames: readonly Buffer[]): this {
    if (!this.socket.destroyed) this.socket.write(Buffer.concat(frames));
    return this;
  }

  /** Resolves when the server has answered a PING. Call it before sending the PING. */
  pingAnswered(): Promise<void> {
    const answered = this.#receives((type) => type === FRAME.ping);
    return within(answered, 'the answer to the PING');
  }

  /**
   * Resolves when the server has ended or reset the stream, or closed the connection. Call it before the first write.
   */
  streamEnds(stream: number): Promise<void> {
    const ended = this.#receives(
      (type, flags, id) => id === stream && (type === FRAME.reset || (flags & END_STREAM) !== 0),
    );
    return within(Promise.race([ended, this.closed]), `the end of stream ${stream}`);
  }

  #receives(matches: (type: number, flags: number, stream: number) => boolean): Promise<void> {
    let unread = Buffer.alloc(0);
    return new Promise((resolve) => {
      this.socket.on('data', (chunk: Buffer) => {
        unread = Buffer.concat([unread, chunk]);
        while (unread.length >= 9 && unread.length >= 9 + unread.readUIntBE(0, 3)) {
          if (matches(unread.readUInt8(3), unread.readUInt8(4), unread.readUInt32BE(5))) resolve();
          unread = unread.subarray(9 + unread.readUIntBE(0, 3));
        }
      });
    });
  }

  /** Writes batches until the server closes the connection, and fails if the batch limit is reached first. */
  async flood(batch: () => Buffer, most: number): Promise<void> {
    let open = true;
    void this.closed.then(() => {
      open = false;
    });
    for (let count = 0; open && count < most; count += 1) {
      if (!this.socket.write(batch())) await Promise.race([once(this.socket, 'drain').catch(() => []), this.closed]);
      // Yield so that the server's response can be read.
      await new Promise((resolve) => void setImmediate(resolve));
    }
    await within(this.closed, 'the end of the connection');
  }
}
