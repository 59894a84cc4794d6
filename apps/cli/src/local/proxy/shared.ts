import type { Socket } from 'node:net';
import type { Side } from '@xylem/connection';
import type { Dialler } from '../../client/dialler.ts';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import { isStranger } from './access.ts';
import type { ProxyAccess } from './access.ts';
import type { Leaves } from './site-cache.ts';

export interface ProxyParts {
  readonly dialler: Dialler;
  readonly access: ProxyAccess;
  readonly leaves: Leaves;
  /** Told of each request that failed. */
  readonly failed: (error: unknown) => void;
}

const FIRST_LINE = /^[A-Z]+ .* HTTP\/1\.[01]\r\n/;
/** A first line that has not ended yet. */
const BEGUN = /^[A-Z]+(?: .*)?\r?$/;
const END_OF_HEAD = '\r\n\r\n';
/** More than servers take. */
const LONGEST_HEAD = 262_144;

export function refuseStranger(origin: string, node: string): CommandError {
  const remedy = `if you trust it: xylem proxy --allow-origin ${origin}`;
  return new CommandError(STATUS.denied, `a page of ${origin} asks node ${node}; ${remedy}`);
}

/**
 * Carries what a program has connected to a node. Browsers come this way for pages of strangers, too: by CONNECT with plain WebSockets, by SOCKS
 * with each `http://` request. Such a connection is cut before its first request is whole, which is when a server would act.
 */
export function carryForPrograms(
  socket: Socket,
  side: Side,
  node: string,
  parts: ProxyParts & { readonly by: 'CONNECT' | 'SOCKS' },
): void {
  let head = '';
  const read = (piece: Buffer): void => {
    head += piece.toString('latin1');
    const isRequest = FIRST_LINE.test(head) || BEGUN.test(head);
    if (isRequest && !head.includes(END_OF_HEAD) && head.length < LONGEST_HEAD) return;
    socket.off('data', read);
    const refusal = isRequest ? refusalOf(head, node, parts) : undefined;
    head = '';
    if (refusal === undefined) return;
    connection.abort('denied', refusal.message);
    parts.failed(refusal);
  };
  // Before the connection's own listener: what this one cuts does not reach the node.
  socket.on('data', read);
  const connection = parts.dialler.carry(side, socket);
}

function refusalOf(
  head: string,
  node: string,
  { access, leaves, by }: Parameters<typeof carryForPrograms>[3],
): CommandError | undefined {
  if (!head.includes(END_OF_HEAD)) return refuseStranger('an unknown site', node);
  const valueOf = (name: string): string | undefined =>
    new RegExp(`\\r\\n${name}:[ \\t]*(.*?)[ \\t]*\\r\\n`, 'i').exec(head)?.[1];
  const origin = valueOf('origin');
  if (origin !== undefined && isStranger(access, origin, leaves.known)) return refuseStranger(origin, node);
  // What follows on the connection may come from another page.
  if (by === 'CONNECT' || valueOf('user-agent')?.startsWith('Mozilla/') !== true) return undefined;
  const remedy = 'let it use the proxy by its proxy.pac, which keeps pages of strangers away';
  return new CommandError(STATUS.denied, `a browser asks node ${node} by SOCKS; ${remedy}`);
}
