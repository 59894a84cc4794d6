import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { formatConnectRequest } from '@xylem/harness';

export type Direction = 'up' | 'down';

/** Local endpoint that benchmark clients connect to. */
export interface ClientEndpoint {
  /** Defaults to 127.0.0.1. */
  readonly host?: string;
  readonly port: number;
  /** HTTP CONNECT target. If undefined, the port forwards directly to the node. */
  readonly node?: string;
}

const READ_BYTES = 262_144;
const CHUNK = Buffer.alloc(65_536, 0x78);
const ONE_BYTE = Buffer.from('x');
const DIAL_DEADLINE_MS = 20_000;
const TRANSFER_DEADLINE_MS = 240_000;

/** A client connection to processes/node.ts. All connections share one read buffer to avoid allocations. */
export class LoadConnection {
  static readonly #buffer = Buffer.allocUnsafe(READ_BYTES);
  readonly #socket: Socket;
  #onRead: (bytes: Buffer) => void = () => undefined;

  private constructor(host: string, port: number) {
    const callback = (bytes: number, buffer: Uint8Array): boolean => {
      this.#onRead(Buffer.from(buffer.buffer, buffer.byteOffset, bytes));
      return true;
    };
    this.#socket = connect({
      port,
      host,
      noDelay: true,
      onread: { buffer: LoadConnection.#buffer, callback },
    });
  }

  /** Resolves once the endpoint accepts the connection. With ssh, frp and others, the node may not be reached yet. */
  static async open({ host = '127.0.0.1', port, node }: ClientEndpoint): Promise<LoadConnection> {
    const connection = new LoadConnection(host, port);
    await once(connection.#socket, 'connect', { signal: AbortSignal.timeout(DIAL_DEADLINE_MS) });
    if (node === undefined) return connection;
    let response = '';
    const responded = connection.#until((bytes) => {
      response += bytes.toString('latin1');
      return response.includes('\r\n\r\n');
    }, DIAL_DEADLINE_MS);
    connection.#socket.write(formatConnectRequest(`127.0.0.1:${port}`, node));
    await responded;
    if (!response.startsWith('HTTP/1.1 200')) throw new Error(`${node}: ${response.split('\r\n')[0]}`);
    return connection;
  }

  /** Uploads or downloads `bytes` bytes and waits until all of them have arrived. */
  async transfer(direction: Direction, bytes: number): Promise<void> {
    let left = direction === 'down' ? bytes : 1;
    const done = this.#until((chunk) => (left -= chunk.length) <= 0, TRANSFER_DEADLINE_MS);
    this.#request(direction === 'down' ? 'd' : 'u', bytes);
    if (direction === 'up') await this.#upload(bytes);
    await done;
  }

  /** Makes the node echo from now on. */
  startEcho(): void {
    this.#request('e', 0);
  }

  async echo(message: Buffer): Promise<void> {
    let left = message.length;
    const back = this.#until((chunk) => (left -= chunk.length) <= 0, DIAL_DEADLINE_MS);
    this.#socket.write(message);
    await back;
  }

  /** Like `echo`, but returns what came back. */
  async exchange(message: Buffer): Promise<Buffer> {
    let reply = Buffer.alloc(0);
    const back = this.#until(
      (chunk) => (reply = Buffer.concat([reply, chunk])).length >= message.length,
      TRANSFER_DEADLINE_MS,
    );
    this.#socket.write(message);
    await back;
    return reply;
  }

  close(): void {
    // The callback holds the last message and its reply.
    this.#onRead = () => undefined;
    this.#socket.destroy();
  }

  /** Sends the request in one packet with other writes in the same tick, which avoids a delayed-ACK stall. */
  #request(command: string, bytes: number): void {
    const request = Buffer.alloc(9);
    request.write(command, 'latin1');
    request.writeBigUInt64BE(BigInt(bytes), 1);
    this.#socket.cork();
    this.#socket.write(request);
    process.nextTick(() => this.#socket.uncork());
  }

  async #upload(bytes: number): Promise<void> {
    for (let left = bytes; left > 0; left -= CHUNK.length) {
      const chunk = left < CHUNK.length ? CHUNK.subarray(0, left) : CHUNK;
      if (!this.#socket.write(chunk)) await once(this.#socket, 'drain');
    }
  }

  /** Resolves when `enough` returns true for a received chunk. Rejects if the connection closes first. */
  #until(enough: (bytes: Buffer) => boolean, deadlineMs: number): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const fail = (): void => reject(new Error('the connection closed unexpectedly'));
    const timer = setTimeout(() => reject(new Error(`timed out after ${deadlineMs} ms`)), deadlineMs);
    this.#onRead = (bytes) => {
      if (enough(bytes)) resolve();
    };
    this.#socket.once('error', fail);
    this.#socket.once('close', fail);
    return promise.finally(() => {
      clearTimeout(timer);
      this.#socket.off('error', fail);
      this.#socket.off('close', fail);
    });
  }
}

/** Connects and returns the time to the node's first byte, in milliseconds. */
export async function timeDial(endpoint: ClientEndpoint): Promise<number> {
  const startedAt = performance.now();
  const connection = await LoadConnection.open(endpoint);
  try {
    connection.startEcho();
    await connection.echo(ONE_BYTE);
    return performance.now() - startedAt;
  } finally {
    connection.close();
  }
}

/** Returns the round-trip times of single bytes on an established connection, in milliseconds. */
export async function timeEchoes(endpoint: ClientEndpoint, count: number, pauseMs: number): Promise<readonly number[]> {
  const connection = await LoadConnection.open(endpoint);
  connection.startEcho();
  await connection.echo(ONE_BYTE);
  const times: number[] = [];
  for (let index = 0; index < count; index += 1) {
    await delay(pauseMs);
    const sentAt = performance.now();
    await connection.echo(ONE_BYTE);
    times.push(performance.now() - sentAt);
  }
  connection.close();
  return times;
}
