/**
 * The target server for every tunnel: `node.ts <port> [host]`. A request is a command byte followed by an 8-byte count.
 * `d` downloads that many bytes, `u` uploads that many and is acknowledged with one byte, and `e` starts echoing.
 */
import { createServer } from 'node:net';
import type { Socket } from 'node:net';

const REQUEST_BYTES = 9;
const CHUNK = Buffer.alloc(65_536, 0x78);

function send(socket: Socket, bytes: number): void {
  let left = bytes;
  const more = (): void => {
    while (left > 0) {
      const chunk = left < CHUNK.length ? CHUNK.subarray(0, left) : CHUNK;
      left -= chunk.length;
      if (!socket.write(chunk)) return void socket.once('drain', more);
    }
  };
  more();
}

const server = createServer({ noDelay: true }, (socket) => {
  let request = Buffer.alloc(0);
  let awaited = 0;
  let echoes = false;
  const read = (chunk: Buffer): void => {
    if (echoes) return void socket.write(chunk);
    if (awaited > 0) {
      awaited -= chunk.length;
      if (awaited === 0) socket.write('.');
      return;
    }
    request = Buffer.concat([request, chunk]);
    if (request.length < REQUEST_BYTES) return;
    const [what, bytes, rest] = [
      request.toString('latin1', 0, 1),
      Number(request.readBigUInt64BE(1)),
      request.subarray(REQUEST_BYTES),
    ];
    request = Buffer.alloc(0);
    if (what === 'd') send(socket, bytes);
    if (what === 'u') awaited = bytes;
    echoes = what === 'e';
    if (rest.length > 0) read(rest);
  };
  socket.on('error', () => socket.destroy()).on('data', read);
});
server.listen(Number(process.argv[2]), process.argv[3] ?? '127.0.0.1');
process.stdin.on('end', () => process.exit(0)).resume();
