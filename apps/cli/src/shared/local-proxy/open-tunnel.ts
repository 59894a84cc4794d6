import type { Socket } from 'node:net';
import { escapeUnprintable } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Endpoint } from '@xylem/connection';
import type { Dialler } from '@xylem/client/dial/dialler';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { shellCommand } from '@xylem/client/terminal/quoting';
import { HIDDEN_ORIGIN, hiddenOriginError } from '@xylem/client/local/hidden-origin';
import { isUntrustedOrigin } from './access.ts';
import type { ProxyAccess } from './access.ts';
import type { SiteCache } from './site-cache.ts';

export interface LocalProxyDeps {
  readonly dialler: Pick<Dialler, 'dial' | 'carry' | 'open' | 'refuse'>;
  readonly access: ProxyAccess;
  readonly leaves: SiteCache;
  readonly failed: (error: unknown) => void;
}

const FIRST_LINE = /^[A-Z]+ .* HTTP\/1\.[01]\r\n/;
/** Matches an incomplete HTTP request line. */
const PARTIAL_LINE = /^[A-Z]+(?: .*)?\r?$/;
const END_OF_HEAD = '\r\n\r\n';
/** Larger than the header limit of common HTTP servers. */
const MAX_CHECKED_HEAD_BYTES = 262_144;

export function untrustedOriginError(origin: string, node: string): CommandError {
  if (origin === HIDDEN_ORIGIN) return hiddenOriginError(node);
  const remedy = `to allow this origin: xylem proxy --allow-origin ${shellCommand([origin])}`;
  return new CommandError(
    STATUS.denied,
    escapeUnprintable(`blocked a cross-origin request from ${origin} to node ${node}; ${remedy}`),
  );
}

/**
 * Dials the target and sends the proxy's success reply. If the dial to a database fails, the client still gets that
 * reply, followed by an error in the database's protocol, and the result is undefined.
 */
export async function openTunnel(
  socket: Socket,
  target: Target,
  success: Buffer | string,
  { dialler, failed }: LocalProxyDeps,
): Promise<Endpoint | undefined> {
  try {
    const remote = await dialler.dial(target);
    socket.write(success);
    return remote;
  } catch (error) {
    if (!dialler.refuse({ target, error, socket, preamble: success })) throw error;
    failed(error);
    return undefined;
  }
}

/**
 * Forwards a tunnelled connection to a node, after checking its first HTTP request. Untrusted web pages can also open
 * tunnels: through CONNECT for plain WebSockets, and through SOCKS for any `http://` request. Such a connection is
 * aborted before the request headers are complete, so the server never acts on it.
 */
export function forwardCheckedConnection(
  socket: Socket,
  remote: Endpoint,
  node: string,
  deps: LocalProxyDeps & { readonly by: 'CONNECT' | 'SOCKS' },
): void {
  let head = '';
  const read = (chunk: Buffer): void => {
    head += chunk.toString('latin1');
    const isRequest = FIRST_LINE.test(head) || PARTIAL_LINE.test(head);
    if (isRequest && !head.includes(END_OF_HEAD) && head.length < MAX_CHECKED_HEAD_BYTES) return;
    socket.off('data', read);
    const refusal = isRequest ? checkRequestHead(head, node, deps) : undefined;
    head = '';
    if (refusal === undefined) return;
    connection.abort('denied', refusal.message);
    deps.failed(refusal);
  };
  // Register this listener before the connection's own, so that rejected data never reaches the node.
  socket.on('data', read);
  const connection = deps.dialler.carry(remote, socket);
}

function checkRequestHead(
  head: string,
  node: string,
  { access, leaves, by }: Parameters<typeof forwardCheckedConnection>[3],
): CommandError | undefined {
  if (!head.includes(END_OF_HEAD)) {
    const cause = `its headers exceed ${MAX_CHECKED_HEAD_BYTES} bytes, so its origin cannot be checked`;
    return new CommandError(STATUS.denied, `blocked a request to node ${node}: ${cause}; use xylem forward`);
  }
  const valueOf = (name: string): string | undefined =>
    new RegExp(`\\r\\n${name}:[ \\t]*(.*?)[ \\t]*\\r\\n`, 'i').exec(head)?.[1];
  const origin = valueOf('origin');
  if (origin !== undefined && isUntrustedOrigin(access, origin, leaves)) return untrustedOriginError(origin, node);
  // Reject browsers over SOCKS, because later requests on the same connection may come from another origin.
  if (by === 'CONNECT' || valueOf('user-agent')?.startsWith('Mozilla/') !== true) return undefined;
  const remedy = 'configure the browser with proxy.pac, so that cross-origin requests can be checked';
  return new CommandError(STATUS.denied, `blocked a browser request to node ${node} over SOCKS; ${remedy}`);
}
