/** Parks the agent's connections as sockets with saved state, and restores them in the next process. */
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { GrantOnlyEndpoint, NodeEndpoint } from '@xylem/agent/nodes/endpoints';
import { formatPort } from '@xylem/base';
import { AgentStandbyChannel, SocketEndpoint } from '@xylem/connection';
import type { Endpoint, ResumableSnapshot } from '@xylem/connection';
import type { ParkedSocket, SocketParker } from '@xylem/net/node-internals';
import { toActorFields } from '../telemetry/site-observer.ts';
import type { DialHandlerDeps } from '../tunnel/dial-handler.ts';
import type { OpenConnection } from '../tunnel/open-connections.ts';
import type { Predecessors } from './predecessors.ts';
import type { Retirement } from './retirement.ts';
import type { HandoverState, ParkedConnection } from './state.ts';
import { principalOf } from '../tunnel/dial-capacity.ts';

export interface ConnectionTables extends Pick<DialHandlerDeps, 'connections' | 'grants' | 'resumable' | 'telemetry'> {
  readonly retirement: Retirement;
  readonly predecessors: Predecessors;
}

export const NOT_HANDED_OVER = 'the agent is restarting, and cannot hand this connection over';

/**
 * Resets the connections that cannot be parked, such as UDP flows, while their lanes can still deliver the reset.
 * Returns how many were reset.
 */
export function resetUnparkable({ connections }: ConnectionTables, keepsSessions: boolean): number {
  let closed = 0;
  for (const { node, carried, endsInAgent } of connections) {
    if (endsInAgent ? keepsSessions : node instanceof NodeEndpoint || node instanceof GrantOnlyEndpoint) continue;
    // Close standby channels too, because they would report parked connections as gone. Clients reopen them.
    const isStandby = node instanceof AgentStandbyChannel;
    carried.abort(isStandby ? 'tunnel-lost' : 'shutdown', NOT_HANDED_OVER);
    if (!isStandby) closed += 1;
  }
  return closed;
}

/**
 * Parks the connections, which must have no lanes. A connection that is missing from the result is reset when this
 * process exits.
 */
export async function parkConnections(
  tables: ConnectionTables,
  parker: SocketParker,
): Promise<Pick<HandoverState, 'connections' | 'closing'>> {
  // Wait for connections that have just ended to be removed from the tables. After that, no data may be forwarded until
  // all connections are parked.
  await yieldToEventLoop();
  const open = new Map([...tables.connections].map((one) => [one.id, one]));
  for (const { node, carried } of open.values()) {
    if (node instanceof NodeEndpoint) node.deliverBuffered();
    carried.flush();
  }
  const connections = tables.resumable.snapshot().flatMap((resumable) => {
    if (resumable.reset !== undefined) return { resumable, unwritten: [] };
    const connection = open.get(resumable.id);
    const parked = connection && parkConnection(tables, parker, connection, resumable);
    if (connection !== undefined && parked !== undefined) tables.connections.forget(connection);
    return parked ?? [];
  });
  return { connections, closing: parker.parkClosing() };
}

function parkConnection(
  { grants, retirement }: ConnectionTables,
  parker: SocketParker,
  connection: OpenConnection,
  resumable: ResumableSnapshot,
): ParkedConnection | undefined {
  const { id, node, observer, carried, isSsh, endsInAgent } = connection;
  const grant = grants.snapshot(id);
  if (grant === undefined) return undefined;
  const open = { isSsh: isSsh(), endsInAgent, grant, identity: observer.identify(carried) };
  if (node instanceof GrantOnlyEndpoint) return { resumable, unwritten: [], open };
  if (!(node instanceof NodeEndpoint)) {
    const socket = retirement.park(connection, parker);
    return socket === undefined ? undefined : { resumable, unwritten: [], open: { ...open, socket } };
  }
  if (node.isFinished) return { resumable, unwritten: [], open };
  const parked = node.park(parker);
  // The node has the early data, so the client must not send those bytes to the next process.
  const receivedBytes = resumable.receivedBytes + node.earlyBytes;
  return (
    parked && {
      resumable: { ...resumable, receivedBytes },
      unwritten: parked.unwritten,
      open: { ...open, socket: parked.key },
    }
  );
}

/**
 * Restores a parked connection without a lane, and removes its socket from `sockets`. If the connection was reset, has
 * lost its socket or is denied by the current policy, returns false and writes nothing more to the node.
 */
export function restoreConnection(
  { connections, grants, resumable, telemetry, predecessors }: ConnectionTables,
  { resumable: snapshot, unwritten, open }: ParkedConnection,
  sockets: Map<number, ParkedSocket>,
): boolean {
  if (open === undefined) {
    resumable.restore(snapshot);
    return false;
  }
  let node: Endpoint = new GrantOnlyEndpoint();
  if (open.socket !== undefined) {
    const socket = sockets.get(open.socket);
    if (socket === undefined) return false;
    sockets.delete(open.socket);
    node = new NodeEndpoint(socket.adopt(), snapshot.sentBytes > 0);
  }
  const { id, owner } = snapshot;
  const { endsInAgent = false } = open;
  // A Unix socket cannot signal a reset, so notify the retired process. A database session must then cancel its
  // statement.
  if (endsInAgent && node instanceof NodeEndpoint)
    node.onReset = (reason, detail) => predecessors.send({ type: 'reset', id, reason, detail });
  const user = resumable.restore(snapshot);
  const { request, requester, issuedAtMs } = open.grant;
  // The agent that this one upgrades may not hand over the session's description, so derive defaults from the grant.
  const since = new Date(issuedAtMs).toISOString();
  const target = `${request.node}:${formatPort(request.port)}`;
  const session = {
    ...toActorFields({ ...requester, delegation: request.delegation }),
    target,
    since,
    ...open.identity.session,
  };
  const observer = telemetry.restore({ ...open.identity, session });
  const parts = { id, owner, user, node, observer, isKnownSsh: open.isSsh, endsInAgent };
  const holder = connections.start(parts, principalOf(requester));
  grants.restore(id, open.grant, holder);
  if (user.isReset) return false;
  if (request.app !== undefined) connections.watchPooled(holder, open.grant);
  // The grant does not tell a published host from a published port. Only the pool of a host acts on this.
  else if (holder.carried.isVisitor) holder.carried.retire();
  for (const piece of unwritten) node.write([piece], piece.length);
  user.repeatEnds();
  return true;
}

/** Lets a socket that has ended in both directions deliver its last bytes, and then closes it. */
export function finishClosing(socket: ParkedSocket): void {
  const endpoint = new SocketEndpoint(socket.adopt());
  const ignore = (): void => undefined;
  endpoint.start({ read: ignore, ended: ignore, drained: ignore, flushed: ignore, confirmed: ignore, lost: ignore });
  endpoint.end();
}
