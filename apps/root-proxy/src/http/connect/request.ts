import { MAX_TIMER_MS, parseTarget, foldHostName } from '@xylem/base';
import type { Target } from '@xylem/base';
import { resetSocket } from '@xylem/connection';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { PeekStep } from '@xylem/net';

/**
 * RFC 9112, 3 requires single spaces in the request line. Node's parser accepts several, so Node and another parser
 * could disagree about the target.
 */
const REQUEST_LINE = /^[A-Z]{1,32} [\x21-\x7e]+ HTTP\/\d\.\d$/;
const END_OF_LINE = '\r\n';

/** Validates the request line in the bytes received so far. */
export function checkRequestLine(bytes: Buffer): PeekStep<undefined> {
  const end = bytes.indexOf(END_OF_LINE);
  if (end === -1) return bytes.includes('\n') ? NO_REQUEST_LINE : { kind: 'more' };
  return REQUEST_LINE.test(bytes.toString('latin1', 0, end)) ? { kind: 'seen', value: undefined } : NO_REQUEST_LINE;
}

const NO_REQUEST_LINE = { kind: 'malformed', detail: 'the first line is not an HTTP/1.1 request line' } as const;

/** The head of one CONNECT request as Node's parser read it. */
export interface ConnectHead {
  /** Request target, raw. */
  readonly target: string;
  readonly httpVersion: string;
  /** Alternating names and values, as received. */
  readonly rawHeaders: readonly string[];
}

export type ConnectCheck =
  | { readonly ok: true; readonly target: Target }
  /** `problem` is a one-line message in which client input is quoted and escaped. */
  | { readonly ok: false; readonly problem: string };

/**
 * Validates a CONNECT request. Anything that two parsers could read differently is rejected, because the request may
 * have passed through another proxy (RFC 9110, 9.3.6; RFC 9112, 3.2.3 and 6.3).
 */
export function checkConnect(head: ConnectHead): ConnectCheck {
  const problem = checkVersion(head.httpVersion) ?? checkHeaders(head);
  if (problem !== undefined) return { ok: false, problem };
  return parseTarget(head.target, 'required');
}

function checkVersion(version: string): string | undefined {
  return version === '1.1' || version === '1.0' ? undefined : `HTTP/${version} is not supported; use HTTP/1.1`;
}

function checkHeaders(head: ConnectHead): string | undefined {
  const hosts = valuesOf(head.rawHeaders, 'host');
  if (hosts.length > 1) return 'the request has more than one Host header';
  if (hosts.length === 0 && head.httpVersion === '1.1') return 'the request has no Host header';
  // An intermediate proxy that routes by the Host header may have intended a different node.
  if (hosts[0] !== undefined && !namesTarget(hosts[0], head.target))
    return 'the Host header does not match the CONNECT target';
  if (valuesOf(head.rawHeaders, 'transfer-encoding').length > 0)
    return 'a CONNECT request must not have a Transfer-Encoding header';
  const lengths = valuesOf(head.rawHeaders, 'content-length');
  if (lengths.some((length) => length !== '0') || lengths.length > 1)
    return 'a CONNECT request must not have a Content-Length header';
  if (valuesOf(head.rawHeaders, 'upgrade').length > 0) return 'CONNECT cannot be combined with Upgrade';
  return undefined;
}

/**
 * Reports whether the Host header names the target (RFC 9110, 7.2 and 9.3.6). undici and Node's fetch omit a default
 * port.
 */
function namesTarget(host: string, target: string): boolean {
  const fold = (text: string): string => text.replace(/^[^:]*/, foldHostName);
  const authority = fold(target);
  return [authority, authority.replace(/:\d+$/, '')].includes(fold(host));
}

/** Returns the values of all headers called `name`, which must be given in lower case. */
export function valuesOf(rawHeaders: readonly string[], name: string): string[] {
  const values: string[] = [];
  for (let index = 0; index + 1 < rawHeaders.length; index += 2) {
    if (rawHeaders[index]?.toLowerCase() === name) values.push(rawHeaders[index + 1] ?? '');
  }
  return values;
}

/**
 * Resets a connection when its login expires, because HTTP/1.1 cannot present a new token. The remaining time is
 * measured on the monotonic clock.
 *
 * @param tcp The underlying socket to reset, if `socket` is TLS.
 * @param endMs Expiry in Unix milliseconds.
 */
export function closeAtLoginExpiry(socket: Duplex, tcp: Socket | undefined, endMs: number): void {
  const end = performance.now() + endMs - Date.now();
  let timer: NodeJS.Timeout;
  const wait = (): void => {
    const leftMs = end - performance.now();
    if (leftMs > 0) {
      timer = setTimeout(wait, Math.min(leftMs, MAX_TIMER_MS));
      return;
    }
    resetSocket(socket, tcp);
  };
  wait();
  socket.once('close', () => clearTimeout(timer));
}
