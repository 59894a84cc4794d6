/** Serves `http.redirect`, typically port 80: it answers ACME http-01 challenges and sends everything else to HTTPS. */
import { createServer } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { MAX_HEAD_BYTES } from '@xylem/http-proxy';
import { parseHostPort } from '@xylem/net';
import { findAcmeAnswer } from './acme-challenge.ts';

export interface RedirectDeps {
  /** Returns the deployment's public address as host:port, or an empty string if it is not known. */
  readonly publicAddress: () => string;
  readonly keyAuthorizations: () => readonly string[];
}

/** A connection carries one request, and is closed after this time whatever its state. */
const CONNECTION_MS = 10_000;
/** A browser sends an app's cookies here too. */
const OPTIONS = { maxHeaderSize: MAX_HEAD_BYTES };
const HOST = /^([\w.-]{1,253}|\[[\da-f:.]{2,45}\])(?::\d{1,5})?$/i;

/** Returns a function that takes ownership of an unread connection. */
export function createRedirector({ publicAddress, keyAuthorizations }: RedirectDeps): (socket: Socket) => void {
  const server = createServer(OPTIONS, ({ method, url = '', headers }: IncomingMessage, response: ServerResponse) => {
    response.setHeader('Connection', 'close').setHeader('Content-Type', 'text/plain');
    const answer = findAcmeAnswer(method, url, keyAuthorizations());
    if (answer !== undefined) return void response.end(answer);
    const host = HOST.exec(headers.host ?? '')?.[1];
    if (host === undefined || !url.startsWith('/'))
      return void response.writeHead(400).end('This port only redirects to https://, and needs a host and a path.\n');
    const { port = 443 } = parseHostPort(publicAddress()) ?? {};
    // The redirect is temporary, because browsers would remember a permanent one after the public port has changed.
    response.writeHead(307, { Location: `https://${host}${port === 443 ? '' : `:${port}`}${url}` }).end();
  });
  return (socket) => {
    const deadline = setTimeout(() => socket.destroy(), CONNECTION_MS).unref();
    socket.once('close', () => clearTimeout(deadline));
    server.emit('connection', socket);
    socket.resume();
  };
}
