import { status as Status } from '@grpc/grpc-js';
import { explain, suggest } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { PeerService } from '@xylem/wire/peer';
import type { peer as wire } from '@xylem/wire/peer';
import type { access } from '@xylem/wire/access';
import type { DialRouter } from '../routing/router.ts';
import type { TrackedConnection } from '@xylem/proxy/routing/types';
import { callPeers, describeSilentPeers } from '../peers/peers.ts';
import { LIST_MS, gatherFromProxies } from './gather.ts';
import type { OtherProxies } from './gather.ts';

const END_MS = 4_000;
/** Maximum connections in a response. At up to 450 bytes each, the response stays under 4 MiB. */
const MAX_LISTED_CONNECTIONS = 8_000;

interface LiveConnectionsDeps extends OtherProxies {
  readonly proxy: string;
  readonly dials: Pick<DialRouter, 'live' | 'end'>;
}

/**
 * Lists and closes user connections across all root proxies. Each is reported by the proxy that its user connected to.
 */
export class LiveConnections {
  readonly #deps: LiveConnectionsDeps;

  constructor(deps: LiveConnectionsDeps) {
    this.#deps = deps;
  }

  /** Lists the connections on this root proxy for `user`, or for all users if it is empty. */
  own(user: string): access.ListConnectionsResponse {
    const all = this.#deps.dials.live().filter((one) => one.hops === 0 && (user === '' || one.user === user));
    return listed(all.map((one) => toWire(one, this.#deps.proxy)));
  }

  async list(user: string): Promise<access.ListConnectionsResponse> {
    const others = await gatherFromProxies(this.#deps, PeerService.listConnections, { user });
    const answers = [this.own(user), ...others.answers];
    const leftOut = answers.reduce((total, answer) => total + answer.leftOut, 0);
    const all = answers.flatMap(({ connections }) => connections);
    const sorted = all.toSorted((a, b) => Number(a.ageMs - b.ageMs));
    const omission = `${others.gaps}, so some connections may be missing`;
    return { ...listed(sorted, leftOut), ...(others.gaps !== '' && { omission }) };
  }

  /** Closes a connection on this root proxy. Returns false if it does not exist or the user may not close it. */
  endOwn({ id, user, any }: wire.EndConnectionRequest): boolean {
    const found = this.#deps.dials.live().some((one) => one.id === id && one.hops === 0 && (any || one.user === user));
    if (found) this.#deps.dials.end(id, `ended by ${user}`);
    return found;
  }

  /** Closes a connection on any root proxy. Rejects with NOT_FOUND if there is none, and UNAVAILABLE if that is unknown. */
  async end(request: wire.EndConnectionRequest): Promise<void> {
    if (this.endOwn(request)) return;
    const { answers, silent } = await callPeers(this.#deps.peers, PeerService.endConnection, request, END_MS);
    if (answers.some(({ ended }) => ended)) return;
    if (silent.length > 0) {
      const detail = `${describeSilentPeers(silent)}, so connection ${request.id} may still be open; try again`;
      throw new StatusError(Status.UNAVAILABLE, detail);
    }
    const remedy = request.any ? suggest('see-connections') : "only administrators can end other users' connections";
    const connectionGaps = await this.#deps.roster.listConnectionGaps(LIST_MS);
    const problem = [`you have no open connection with ID ${request.id}`, ...connectionGaps].join(', but ');
    throw new StatusError(Status.NOT_FOUND, explain(problem, remedy));
  }
}

function listed(connections: access.LiveConnection[], leftOut = 0): access.ListConnectionsResponse {
  const more = Math.max(0, connections.length - MAX_LISTED_CONNECTIONS);
  return { connections: connections.slice(0, MAX_LISTED_CONNECTIONS), leftOut: leftOut + more };
}

function toWire(one: TrackedConnection, proxy: string): access.LiveConnection {
  const { id, user, source, leaf, node, port, ageMs, upBytes, downBytes, isSealed: sealed } = one;
  const target = { leaf, node, port };
  const [up, down] = [BigInt(upBytes), BigInt(downBytes)];
  return {
    id,
    proxy,
    user,
    delegate: one.delegation?.name,
    publishedKey: one.key?.name,
    source,
    target,
    ageMs: BigInt(Math.round(ageMs)),
    upBytes: up,
    downBytes: down,
    sealed,
    endToEndSsh: one.isEndToEndSsh,
  };
}
