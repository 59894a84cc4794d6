/** Presents a plain stream to TLS as a socket with addresses. */
import { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { inner } from './handles.ts';

/** Returns a socket that takes over `stream` and reports the addresses of `socket`. Throws if Node lacks the adapter. */
export function wrapInSocket(stream: Duplex, socket: Socket): Socket {
  const wrapper = new (streamSocketClass())(stream);
  const { remoteAddress, remotePort, remoteFamily, localAddress, localPort, localFamily } = socket;
  Object.assign(inner(wrapper, '_handle') as object, {
    getpeername: reportAddress({ address: remoteAddress, port: remotePort, family: remoteFamily }),
    getsockname: reportAddress({ address: localAddress, port: localPort, family: localFamily }),
    ref: () => socket.ref(),
    unref: () => socket.unref(),
  });
  return wrapper;
}

/** Returns the socket beneath a TLS socket, if Node reveals it. */
export function getParentSocket(stream: Duplex): Socket | undefined {
  const parent = inner(stream, '_parent');
  return parent instanceof Socket ? parent : undefined;
}

/** Returns a function with the signature of a socket handle's `getpeername`. */
function reportAddress(address: object): (out: object) => number {
  return (out) => {
    Object.assign(out, address);
    return 0;
  };
}

type StreamSocketClass = new (stream: Duplex) => Socket;
let foundClass: StreamSocketClass | undefined;

/** Returns JSStreamSocket, the adapter that Node puts between TLS and a plain stream. Node does not export it. */
function streamSocketClass(): StreamSocketClass {
  if (foundClass !== undefined) return foundClass;
  const probe = new TLSSocket(new PassThrough());
  const adapter = inner(inner(probe, '_handle'), '_parentWrap');
  probe.destroy();
  if (!(adapter instanceof Socket)) {
    throw new Error(
      `the WebSocket transport does not work on Node.js ${process.version}, which lacks the expected TLS stream adapter; use Node.js 26 or the standalone xylem executable`,
    );
  }
  foundClass = adapter.constructor as StreamSocketClass;
  return foundClass;
}
