import { errorMessage } from '@xylem/base';
import { ForwardingError } from '@xylem/http-proxy';
import type { ErrorReply } from '@xylem/http-proxy';
import { CommandError, OverloadError, STATUS } from '../terminal/exit.ts';

export class PasswordError extends CommandError {
  constructor() {
    super(STATUS.denied, 'proxy password required; the user name is ignored');
  }
}

const HTTP_STATUS: ReadonlyMap<number, number> = new Map([
  [STATUS.usage, 400],
  [STATUS.denied, 403],
  [STATUS.noHost, 404],
  [STATUS.temporary, 504],
]);

export function toErrorReply(error: unknown): ErrorReply {
  const text = `xylem: ${errorMessage(error)}\n`;
  if (error instanceof PasswordError)
    return { status: 407, text, headers: [['Proxy-Authenticate', 'Basic realm="xylem proxy"']] };
  if (error instanceof OverloadError) return { status: 503, text, headers: [['Xylem-Outcome', 'overloaded']] };
  if (error instanceof ForwardingError)
    return { status: error.status, text, headers: [['Xylem-Outcome', error.failure]] };
  return { status: error instanceof CommandError ? (HTTP_STATUS.get(error.status) ?? 502) : 502, text, headers: [] };
}

/** Returns a whole HTTP/1.1 response that reports the error and closes the connection. */
export function formatErrorResponse(error: unknown): string {
  const { status, headers, text } = toErrorReply(error);
  const own = `Content-Type: text/plain; charset=utf-8\r\nContent-Length: ${Buffer.byteLength(text)}\r\n`;
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} Refused\r\n${own}${lines.join('')}Connection: close\r\n\r\n${text}`;
}
