/** Answers the calls of other root proxies, which reach a site proxy over its registry session. */
import type { MethodDefinition } from '@grpc/grpc-js';
import { errorMessage } from '@xylem/base';
import { PeerService } from '@xylem/wire/peer';
import { RegistryService } from '@xylem/wire/registry';
import type { registry as wire } from '@xylem/wire/registry';
import type { RegistrySession } from '../registry/session.ts';
import type { StatusServices } from '../rpc/status-operations.ts';

/** Handlers of encoded requests, by the method's path. */
export type PeerMethods = ReadonlyMap<string, (request: Buffer) => Promise<Buffer>>;

const SEND_MS = 6_000;

export function listPeerMethods({
  overview,
  live,
  appTraffic,
  trail,
}: Pick<StatusServices, 'overview' | 'live' | 'appTraffic' | 'trail'>): PeerMethods {
  return new Map([
    bind(PeerService.describe, () => ({ status: overview.own() })),
    bind(PeerService.listConnections, ({ user }) => live.own(user)),
    bind(PeerService.endConnection, (request) => ({ ended: live.endOwn(request) })),
    bind(PeerService.countAppRequests, (request) => appTraffic.own(request)),
    bind(PeerService.searchAudit, (request) => trail.own(request)),
  ]);
}

function bind<Request, Response>(
  method: MethodDefinition<Request, Response>,
  handle: (request: Request) => NoInfer<Response> | Promise<NoInfer<Response>>,
): [string, (request: Buffer) => Promise<Buffer>] {
  return [method.path, async (request) => method.responseSerialize(await handle(method.requestDeserialize(request)))];
}

/** Never rejects. If the answer is lost, the registry reports that to the caller. */
export async function answerPeerCall(
  { id, path, request }: wire.PeerCall,
  session: RegistrySession,
  methods: PeerMethods,
): Promise<void> {
  const answer = await (methods.get(path)?.(request) ?? Promise.reject(new Error(`unknown method ${path}`))).then(
    (response) => ({ id, response }),
    (cause: unknown) => ({ id, response: Buffer.alloc(0), error: errorMessage(cause) }),
  );
  await session.unary(RegistryService.answerPeerCall, answer, SEND_MS).catch(() => undefined);
}
