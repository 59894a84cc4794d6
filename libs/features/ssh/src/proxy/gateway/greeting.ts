/**
 * Supports SSH clients such as ssh-keyscan, which wait for the server to send its identification first. The public port
 * recognizes every other client by the first bytes that it sends.
 */
import type { Socket } from 'node:net';
import { SSH_SOFTWARE_VERSION } from '../../index.ts';

/** The gateway's identification string (RFC 4253, 4.2). */
export const SSH_IDENTIFICATION = `SSH-2.0-${SSH_SOFTWARE_VERSION}\r\n`;
/**
 * Sent before the identification string, because the silent client may be a browser that connected ahead of a request.
 * A browser retries on a new connection after a 408, and SSH clients skip lines before the identification (RFC 4253,
 * 4.2).
 */
const HTTP_TIMEOUT = 'HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n';

/**
 * Sends the identification string unless the client sends something within `delayMs`, where 0 means never. Returns a
 * function that cancels this.
 */
export function greetSilentClient(socket: Socket, delayMs: number): () => void {
  let isCancelled = false;
  const greet = (): void => {
    if (!isCancelled && socket.writable) socket.write(HTTP_TIMEOUT + SSH_IDENTIFICATION);
  };
  // setImmediate lets pending input be read first, because after a stall of the event loop, timers fire before I/O.
  const timer = delayMs === 0 ? undefined : setTimeout(() => setImmediate(greet), delayMs);
  return () => {
    isCancelled = true;
    clearTimeout(timer);
  };
}

/**
 * Avoids sending the identification string twice: if it was already sent, the next write to the socket is dropped. The
 * caller must ensure that the next write is the identification string.
 */
export function skipRepeatedGreeting(socket: Socket): void {
  if (socket.bytesWritten === 0) return;
  socket.write = () => Reflect.deleteProperty(socket, 'write');
}
