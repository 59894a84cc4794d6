import type { GrantHolder, HeldGrant, OpenGrants } from '@xylem/agent/grants/open-grants';
import { InterruptibleEndpoint, NodeEndpoint } from '@xylem/agent/nodes/endpoints';
import { Connection, FairShares, SSH_EARLY_DATA_TOKEN, isSshIdentification } from '@xylem/connection';
import type { Endpoint, Lane, Principal, ResumableConnections, ResumableEndpoint } from '@xylem/connection';
import type { ConnectionObserver } from '../telemetry/dial-telemetry.ts';
import { EarlyDataLedger } from './early-data.ts';
import { PooledConnectionWatch } from './pooled-watch.ts';

/** Time allowed for a client to receive the reason why its session was interrupted. */
const INTERRUPTION_MS = 3_000;

export interface ConnectionParts {
  readonly id: string;
  readonly owner: string;
  readonly user: ResumableEndpoint;
  readonly node: Endpoint;
  /** Whether the node is known to be an SSH server, whatever its greeting. */
  readonly isKnownSsh: boolean;
  /** Whether the agent terminates the connection's protocol, as it does for kubectl. */
  readonly endsInAgent: boolean;
  readonly observer: ConnectionObserver;
}

export interface OpenConnection extends ConnectionParts, GrantHolder {
  readonly carried: Connection;
}

/** The agent's open connections, whether they were dialled or taken over from its previous process. */
export class OpenConnections implements Iterable<OpenConnection> {
  readonly earlyData = new EarlyDataLedger();
  readonly shares = new FairShares();
  readonly #open = new Set<OpenConnection>();
  readonly #grants: OpenGrants;
  readonly #resumable: ResumableConnections;
  readonly #pooled: PooledConnectionWatch;

  constructor(grants: OpenGrants, resumable: ResumableConnections, pooled = new PooledConnectionWatch()) {
    this.#pooled = pooled;
    this.#grants = grants;
    this.#resumable = resumable;
  }

  [Symbol.iterator](): Iterator<OpenConnection> {
    return this.#open.values();
  }

  /** The connections whose protocol the agent terminates, in this process or in a retired process. */
  get sessions(): readonly OpenConnection[] {
    return [...this.#open].filter(({ endsInAgent }) => endsInAgent);
  }

  /**
   * Stops tracking a parked connection, so that closing this process's copy of its socket is not logged as the
   * connection's end.
   */
  forget(connection: OpenConnection): void {
    this.#open.delete(connection);
    this.#grants.release(connection.id);
  }

  /**
   * Starts forwarding. The caller must register a grant for the returned connection at once. The grant is released when
   * the connection ends.
   */
  start(parts: ConnectionParts, principal: Principal, share = this.shares.take(principal)): OpenConnection {
    const { id, user, node, observer } = parts;
    if (node instanceof NodeEndpoint) node.onSsh = () => this.#grants.foundSshServer(id);
    const carried = new Connection(user, node);
    carried.assignTo(principal, share);
    share.allowEviction((detail) => carried.abort('overloaded', detail));
    observer.opened(carried);
    let interruption: { readonly detail: string; readonly timer: NodeJS.Timeout } | undefined;
    const open: OpenConnection = {
      ...parts,
      carried,
      isSsh: () =>
        node instanceof NodeEndpoint ? parts.isKnownSsh || node.isSsh : parts.endsInAgent && parts.isKnownSsh,
      cut: (detail) => {
        if (!(node instanceof InterruptibleEndpoint)) return carried.abort('denied', detail);
        node.interrupt(detail);
        interruption = { detail, timer: setTimeout(() => carried.abort('denied', detail), INTERRUPTION_MS) };
      },
    };
    this.#open.add(open);
    void carried.closed.then((result) => {
      const end = node instanceof NodeEndpoint ? { ...result, upBytes: result.upBytes + node.earlyBytes } : result;
      share.release();
      clearTimeout(interruption?.timer);
      if (!this.#open.delete(open)) return;
      this.#grants.release(id);
      this.#resumable.finish(id);
      observer.closed(
        carried,
        interruption ? { ...end, kind: 'reset', reason: 'denied', detail: interruption.detail } : end,
      );
    });
    return open;
  }

  /** Watches a connection that a root proxy uses for one HTTP request after another. */
  watchPooled({ carried, node }: OpenConnection, { host }: HeldGrant): void {
    if (node instanceof NodeEndpoint) this.#pooled.add(carried, node.socket, host.address);
  }

  /** Passes a new connection's early data to its node. Call it once the connection holds its grant. */
  deliverEarlyData(id: string, lane: Lane, node: NodeEndpoint): void {
    lane.watchEarlyData(({ token, payload }) => {
      if (!node.acceptsEarlyData) return;
      if (!(token === SSH_EARLY_DATA_TOKEN ? isSshIdentification(payload) : this.earlyData.admit(id, token))) return;
      // Count the bytes now, because the connection may end before the client sends them again as ordinary payload.
      lane.countReceived(payload.length);
      node.writeEarlyData(payload, () => this.earlyData.settle(id));
    });
  }
}
