import type { Target } from '@xylem/base';
import type { carry } from '@xylem/wire';
import type { ReauthorizeDial } from '../auth/token-sessions.ts';

/** A connection that a user asks for. The user's identity has been checked; names are DNS labels. */
export interface RouterDialRequest extends Target {
  readonly user: string;
  /** The root proxy that the user came to records the shell that the connection is for. */
  readonly isRecorded?: boolean | undefined;
  /** Of the access token that was shown: the connection ends with it. A certificate ends by itself, with what runs over its connection. */
  readonly login?: string;
  /** The user's signature over this dial, for the leaf agent. */
  readonly userRequest: carry.UserRequest;
  /** Signs again, so that the connection can outlive its way. undefined: the user's own client does, or nothing can. */
  readonly reauthorize?: ReauthorizeDial;
  /** The connection is there already, and goes on. */
  readonly resume?: carry.Resume | undefined;
  /** Where it came from: the user's address, or the root proxy that forwarded it. For logs and audit. */
  readonly source: string;
  /** Root proxies passed so far. */
  readonly hops: number;
  /** 0: the default. */
  readonly timeoutMs: number;
  /** W3C trace context that the user sent, and then that of the dial's own span; empty for none. */
  readonly traceparent: string;
}

/** An open connection, for people to look at. */
export interface LiveConnection extends Pick<RouterDialRequest, 'user' | 'leaf' | 'node' | 'port' | 'source' | 'hops'> {
  readonly id: string;
  readonly ageMs: number;
  readonly upBytes: number;
  readonly downBytes: number;
}
