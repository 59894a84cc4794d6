/**
 * Requests grants from agents without connecting to the node. A login needs its own grant before it reuses a connection
 * that another login opened. The root proxy cannot decide this alone, because rules may match addresses that only the
 * agent knows.
 */
import type { Target } from '@xylem/base';
import type { AccessPath } from '@xylem/policy';
import type { carry } from '@xylem/wire';
import { scheduleLoginExpiry } from '../auth/principal.ts';
import type { UserPrincipal } from '../auth/principal.ts';
import { dialInProcess, needsSecondFactor, toDuplexStream } from './in-process.ts';
import type { Dialer } from './in-process.ts';

export interface GrantCheckRequest {
  readonly target: Target;
  readonly principal: Omit<UserPrincipal, 'token'>;
  readonly path: AccessPath;
  readonly isRecorded: boolean;
  /** Whether the target is an SSH server. A record rule for port 22 also covers SSH servers on other ports. */
  readonly isSsh?: boolean;
  /** The host name of the app that the grant is for. */
  readonly app?: string;
}

/** A grant that the agent and the router track like a connection. */
export interface HeldGrant {
  /**
   * Undefined if the agent is too old for grant-only dials. Such an agent authorises an ordinary connection instead,
   * and does not report when access ends.
   */
  readonly grant: carry.Grant | undefined;
  /** Resolves with a message for the user if the grant ends before `release` is called. */
  readonly ended: Promise<string>;
  release(): void;
}

const RELEASE_MS = 5_000;

/**
 * Obtains a grant and holds it until it is released. Rejects with a NotConnectedError if the agent refuses or is
 * unreachable.
 */
export async function holdGrant(
  dials: Dialer,
  { target, principal, isSsh = false, app, ...use }: GrantCheckRequest,
): Promise<HeldGrant> {
  const { user, login, tokenRoot, ask, reauthorize, source, traceparent, notAfterMs } = principal;
  const { leaf, node, port } = target;
  const request = {
    leaf,
    node,
    port,
    user,
    login,
    tokenRoot,
    userRequest: { ...ask(target), app, ...(isSsh && { wantsHostKey: true }) },
    reauthorize,
    source,
    traceparent,
  };
  const connection = await dialInProcess(dials, { ...request, ...use, grantOnly: true });
  const { grant } = connection.dial;
  const ended = Promise.withResolvers<string>();
  let isReleased = false;
  const end = (detail: string): void => (isReleased ? undefined : ended.resolve(detail));
  const stream = toDuplexStream(connection, undefined, undefined, end);
  stream.on('error', () => undefined).resume();
  const cancelExpiry = scheduleLoginExpiry(notAfterMs, () => end('your session has expired'));
  const closeLane = (): void => {
    const late = setTimeout(() => stream.destroy(), RELEASE_MS).unref();
    stream.once('close', () => clearTimeout(late)).end();
  };
  if (grant === undefined) closeLane();
  else stream.once('close', () => end('the connection to the agent was lost'));
  const release = (): void => {
    cancelExpiry();
    if (!isReleased && grant !== undefined) closeLane();
    isReleased = true;
  };
  return { grant, ended: ended.promise, release };
}

/** Returns the grant that a dial would get now. Rejects like `holdGrant`. */
export async function checkGrant(dials: Dialer, check: GrantCheckRequest): Promise<carry.Grant | undefined> {
  const held = await holdGrant(dials, check);
  held.release();
  return held.grant;
}

/**
 * Returns the agent's message if a dial would need a more recent second factor. Ignores other failures, which the real
 * dial reports.
 */
export function findSecondFactorDenial(dials: Dialer, check: GrantCheckRequest): Promise<string | undefined> {
  return checkGrant(dials, check).then(
    () => undefined,
    (error: unknown) => (needsSecondFactor(error) ? error.message : undefined),
  );
}
