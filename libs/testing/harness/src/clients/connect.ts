import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { formatAuthorizationHeader } from './login.ts';

/** The HTTP CONNECT proxy responded with a status other than 200. */
export class ConnectRefusedError extends Error {
  readonly status: number;

  constructor(status: number, text: string) {
    super(`CONNECT failed with status ${text}`);
    this.status = status;
  }
}

const HEADER_LIMIT_BYTES = 8_192;
const TIMEOUT_MS = 15_000;

/** Formats a CONNECT request with the credentials of the user who is logged in to this proxy. */
export function formatConnectRequest(
  proxyAddress: string,
  authority: string,
  headers: Readonly<Record<string, string>> = {},
): string {
  const extraHeaders = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  const login = 'Proxy-Authorization' in headers ? '' : formatAuthorizationHeader(proxyAddress);
  return `CONNECT ${authority} HTTP/1.1\r\nHost: ${authority}\r\n${login}${extraHeaders.join('')}\r\n`;
}

/** Opens a connection to a node through HTTP CONNECT. Rejects with ConnectRefusedError on a non-200 status. */
export function openConnect(
  proxyAddress: string,
  authority: string,
  headers?: Readonly<Record<string, string>>,
): Promise<Socket> {
  const colon = proxyAddress.lastIndexOf(':');
  const socket = connect({
    host: proxyAddress.slice(0, colon),
    port: Number(proxyAddress.slice(colon + 1)),
    allowHalfOpen: true,
  });
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () => fail(new Error(`no response to CONNECT ${authority} within ${TIMEOUT_MS / 1_000} s`)),
      TIMEOUT_MS,
    );
    let head = Buffer.alloc(0);
    const stop = (): void => {
      clearTimeout(timer);
      socket.off('readable', read).off('error', fail).off('close', closed);
    };
    const fail = (error: Error): void => {
      stop();
      socket.on('error', () => {});
      socket.destroy();
      reject(error);
    };
    const closed = (): void => fail(new Error(`the proxy closed the connection for ${authority} without a response`));
    // Using 'readable' leaves the socket neither flowing nor paused when the caller takes it over.
    const read = (): void => {
      for (let chunk: unknown = socket.read(); chunk instanceof Buffer; chunk = socket.read()) {
        head = Buffer.concat([head, chunk]);
      }
      const end = head.indexOf('\r\n\r\n');
      if (end === -1 && head.length < HEADER_LIMIT_BYTES) return;
      const [statusLine = ''] = head.subarray(0, end).toString('latin1').split('\r\n');
      const status = Number(/^HTTP\/1\.[01] (\d{3})/.exec(statusLine)?.[1] ?? Number.NaN);
      if (status !== 200) {
        fail(new ConnectRefusedError(status, statusLine.replace(/^HTTP\/1\.[01] /, '')));
        return;
      }
      stop();
      if (end + 4 < head.length) socket.unshift(head.subarray(end + 4));
      resolve(socket);
    };
    socket.on('readable', read).on('error', fail).on('close', closed);
    socket.write(formatConnectRequest(proxyAddress, authority, headers));
  });
}
