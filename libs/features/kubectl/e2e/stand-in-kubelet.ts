/** A kubelet that serves logs, and echoes the input of exec, attach and port-forward. It runs no containers. */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { createLoopbackCertificate } from '@xylem/pki';

export interface StandInKubelet {
  readonly port: number;
  /** Sends a line to every client that follows the log. */
  log(line: string): void;
  close(): void;
}

/** The first four bytes of the SPDY/3 control frames that are used here. */
const SYN_STREAM = 0x80_03_00_01;
const SYN_REPLY = 0x80_03_00_02;
const PING = 0x80_03_00_06;
const FIN = 1;
const FRAME_HEAD_BYTES = 8;
/** An empty header block as an uncompressed, flushed part of a zlib stream, and the header of that stream. */
const EMPTY_HEADERS = Buffer.from('000400fbff00000000000000ffff', 'hex');
const ZLIB_HEADER = Buffer.from('7801', 'hex');
/** The status with which a session ends when its input contains `exit 3`. */
const EXIT_3 = {
  status: 'Failure',
  reason: 'NonZeroExitCode',
  details: { causes: [{ reason: 'ExitCode', message: '3' }] },
};

export async function startStandInKubelet(): Promise<StandInKubelet> {
  const followers = new Set<ServerResponse>();
  const server = createServer(await createLoopbackCertificate(), (request, response) => {
    response.write('first line\n');
    if (request.url?.includes('follow=true') === true) followers.add(response);
    else response.end();
  });
  server.on('upgrade', serveStreams);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    log: (line) => followers.forEach((response) => response.write(`${line}\n`)),
    close: () => server.close().closeAllConnections(),
  };
}

/**
 * Serves SPDY without decoding headers, by relying on the order in which clients open their streams: error, stdin,
 * stdout and stderr for exec, and error and data for each forwarded connection.
 */
function serveStreams(request: IncomingMessage, socket: Duplex): void {
  const isExec = /^\/(?:exec|attach)\//.test(request.url ?? '');
  const protocol = isExec ? 'v4.channel.k8s.io' : 'portforward.k8s.io';
  const headers = `Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: ${protocol}\r\n`;
  socket.on('error', () => undefined).write(`HTTP/1.1 101 Switching Protocols\r\n${headers}\r\n`);
  const send = (type: number, flags: number, ...parts: readonly Buffer[]): void => {
    const [head, payload] = [Buffer.alloc(FRAME_HEAD_BYTES), Buffer.concat(parts)];
    head.writeUInt32BE(type);
    head.writeUInt32BE(flags * 2 ** 24 + payload.length, 4);
    socket.write(Buffer.concat([head, payload]));
  };
  const streams: number[] = [];
  const receive = (type: number, flags: number, payload: Buffer): void => {
    if (type === SYN_STREAM) {
      send(SYN_REPLY, 0, payload.subarray(0, 4), ...(streams.length === 0 ? [ZLIB_HEADER] : []), EMPTY_HEADERS);
      streams.push(payload.readUInt32BE());
    }
    if (type === PING) send(PING, 0, payload);
    const index = streams.indexOf(type);
    if (isExec ? index !== 1 : index % 2 !== 1) return;
    if (payload.length > 0) send(isExec ? (streams[2] ?? 0) : type, 0, payload);
    const exits = isExec && payload.includes('exit 3');
    if (exits) send(streams[0] ?? 0, 0, Buffer.from(JSON.stringify(EXIT_3)));
    if (exits || (flags & FIN) !== 0)
      for (const id of isExec ? streams : streams.slice(index - 1, index + 1)) send(id, FIN);
  };
  let buffer = Buffer.alloc(0);
  socket.on('end', () => socket.end());
  socket.on('data', (chunk: Buffer) => {
    buffer = Buffer.concat([buffer, chunk]);
    while (buffer.length >= FRAME_HEAD_BYTES) {
      const end = FRAME_HEAD_BYTES + buffer.readUIntBE(5, 3);
      if (buffer.length < end) return;
      receive(buffer.readUInt32BE(), buffer.readUInt8(4), buffer.subarray(FRAME_HEAD_BYTES, end));
      buffer = buffer.subarray(end);
    }
  });
}
