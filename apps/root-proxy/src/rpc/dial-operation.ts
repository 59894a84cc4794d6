import { FrameStream } from '@xylem/connection';
import { AccessService } from '@xylem/wire/access';
import type { DialRouter } from '../routing/router.ts';
import { readOpenRequest, serveDial, identifyDialSigner } from './lane-server.ts';
import type { DialCaller, ValidOpenRequest, DialRejection } from './lane-server.ts';
import type { TokenSessions } from '../auth/token-sessions.ts';
import type { ProxyRecorder } from '../telemetry/recorder.ts';
import { duplexOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

const OPEN_TIMEOUT_MS = 10_000;

export interface DialServices {
  readonly dials: DialRouter;
  readonly sessions: TokenSessions;
  readonly recorder: Pick<ProxyRecorder, 'requestDenied'>;
}

/** Carries a connection in a gRPC stream, for clients that do not use lanes. */
export const DIAL: Operation<DialServices> = duplexOperation(AccessService.dial, {
  caller: 'user',
  handle: async (call, { dials, sessions, peer, caller: { user } }) => {
    const metadata = (key: string): string => call.metadata.get(key)[0]?.toString() ?? '';
    const requester = new FrameStream(call);
    const open = readOpenRequest(requester, await requester.next(OPEN_TIMEOUT_MS));
    if (open === undefined) return requester.close();
    open.traceparent ||= metadata('traceparent');
    const token = open.userRequest === undefined ? /^Bearer (.+)$/i.exec(metadata('authorization'))?.[1] : undefined;
    const caller =
      token === undefined
        ? identifyDialSigner(open, user, peer)
        : await dialByToken(open, token, user, peer.address, sessions);
    if (!(await serveDial(requester, open, caller, dials))) requester.close();
  },
});

/** Authenticates an unsigned dial with an access token, which must belong to the user of the connection. */
async function dialByToken(
  open: ValidOpenRequest,
  token: string,
  user: string,
  source: string,
  sessions: TokenSessions,
): Promise<DialCaller | DialRejection> {
  const entered = await sessions.enter(token);
  if (entered.kind === 'refused')
    return { refused: entered.cause === 'token' ? 'denied' : 'overloaded', detail: entered.detail };
  if (entered.user !== user)
    return {
      refused: 'denied',
      detail: `the access token belongs to user ${entered.user}, but the client certificate belongs to user ${user}`,
    };
  const { login, tokenRoot, ask, reauthorize } = entered;
  return { hops: 0, path: 'client', user, source, login, tokenRoot, userRequest: ask(open.target), reauthorize };
}
