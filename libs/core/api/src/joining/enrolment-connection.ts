import type { X509Certificate } from 'node:crypto';
import { connect as startTls } from 'node:tls';
import type { ConnectionOptions, TLSSocket } from 'node:tls';
import {
  clientTransport,
  ConnectError,
  formatHostPort,
  openTls,
  parseHostPort,
  WebSocketConnectError,
} from '@xylem/net';
import type { ConnectReason } from '@xylem/net';
import { EnrolmentError } from './enrolment-error.ts';
import { sendEnrolmentRequest } from './enrolment-exchange.ts';
import type { EnrolmentAddress } from '@xylem/pki';
import {
  AFTER_ROOT_EXPIRY,
  MAX_CA_HANDOVERS,
  describeIdentity,
  describeExpiredRoot,
  computeRootPin,
  findExpiredRoot,
  followHandovers,
  pemToDer,
  readVerifiedCertificate,
} from '@xylem/pki';
import * as z from 'zod';

/** HTTP path for fetching CA hand-overs, the signed records that link earlier root CAs to the active one. */
export const CA_HANDOVERS_PATH = '/v1/ca-handovers';

const handoverChain = z.object({
  root: z.string(),
  handovers: z
    .array(z.object({ root: z.string(), successor: z.string(), notAfterMs: z.int(), signature: z.string() }))
    .max(MAX_CA_HANDOVERS),
});

/** Combined timeout for DNS, TCP and TLS. */
const TIMEOUT_MS = 10_000;
/** Maximum number of connection attempts per address. A load balancer may send an attempt to a frozen root proxy. */
const ATTEMPTS = 3;

/** Error text for a pin mismatch, by the source of the pin. */
const PIN_MISMATCH = {
  token: { which: 'the pin in the join token', remedy: 'create a new token' },
  person: { which: 'the given pin', remedy: 'ask an administrator for the pin' },
} as const;

/**
 * Connects to a registry's enrolment listener, directly or through a relay. Rejects with an EnrolmentError unless the
 * server's certificate identifies a registry of the domain, and chains to a trusted root or to a successor of one.
 *
 * @param ca The trusted roots, as PEM.
 */
export async function connectVerified(target: EnrolmentAddress, domain: string, ca: string): Promise<TLSSocket> {
  try {
    return await connectToRoot(target, domain, ca);
  } catch (error) {
    if (!(error instanceof EnrolmentError)) throw error;
    const { message, stage, reason } = error;
    const successor =
      reason === 'untrusted-ca' ? await fetchSuccessor(target, domain, pemToDer(ca).map(computeRootPin)) : undefined;
    if (successor !== undefined) return connectToRoot(target, domain, successor);
    // Name an expired root whatever the failure was, because root proxies do not start without a valid one.
    const expired = findExpiredRoot(ca, Date.now());
    if (expired !== undefined) {
      const cause = describeExpiredRoot(expired);
      const text = stage === 'tls' ? `${formatHostPort(target)}: ${cause}` : `${cause} (${message})`;
      throw new EnrolmentError(text, { stage, reason, remedy: AFTER_ROOT_EXPIRY, cause: error });
    }
    if (reason !== 'untrusted-ca') throw error;
    const remedy =
      'the server offers no hand-over from the CA that this machine trusts; if the CA was rotated, join again with a new token or log in with the new --pin';
    throw new EnrolmentError(message, { stage, reason, remedy, cause: error });
  }
}

/**
 * Returns the registry's root certificate (PEM) if a chain of CA hand-overs leads to it from a pinned root. The server
 * need not be authenticated, because the request contains no secret and the hand-overs are signed.
 */
export async function fetchSuccessor(
  target: EnrolmentAddress,
  domain: string,
  pins: readonly string[],
): Promise<string | undefined> {
  try {
    const socket = await connect(target, domain, { rejectUnauthorized: false }, (each) => readRoot(each, domain));
    const chain = await sendEnrolmentRequest(socket, CA_HANDOVERS_PATH, `enrol.${domain}`, undefined, handoverChain);
    return followHandovers(
      pins.map((pin) => Buffer.from(pin, 'base64url').toString('hex')),
      chain,
      Date.now(),
    );
  } catch (error) {
    // Ignore errors from this unauthenticated server: they must not stop the caller's retries or be reported as coming
    // from a registry.
    if (error instanceof EnrolmentError) return undefined;
    throw error;
  }
}

function connectToRoot(target: EnrolmentAddress, domain: string, ca: string): Promise<TLSSocket> {
  return connect(target, domain, {
    ca,
    rejectUnauthorized: true,
    checkServerIdentity: (_host, { raw }) => checkRegistryIdentity(raw, domain),
  });
}

/** Root CA pins and their source. */
interface Pinned {
  readonly pins: readonly string[];
  readonly by: keyof typeof PIN_MISMATCH;
}

/**
 * Fetches the root certificate (PEM) that a registry presents, without sending any secret. Rejects with an
 * EnrolmentError.
 *
 * @param pinned The root must match one of these pins, or be the successor of a root that does. If undefined, the root
 * is unverified and the user must confirm its pin.
 */
export async function fetchRoot(target: EnrolmentAddress, domain: string, pinned: Pinned | undefined): Promise<string> {
  const roots = new Map<TLSSocket, string>();
  const seen = { hasOtherRoot: false };
  // The check is part of the dial, so that a server which intercepts TLS triggers the fallback to a WebSocket.
  const verify = (socket: TLSSocket): void => {
    const root = readRoot(socket, domain);
    if (pinned !== undefined && !pinned.pins.includes(computeRootPin(root.raw))) {
      seen.hasOtherRoot = true;
      throw pinMismatchError(pinned);
    }
    roots.set(socket, root.toString());
  };
  try {
    const socket = await connect(target, domain, { rejectUnauthorized: false }, verify);
    socket.destroy();
    return roots.get(socket) ?? '';
  } catch (error) {
    // Use `hasOtherRoot` to detect a pin mismatch, because `error` may come from the WebSocket fallback instead.
    const successor = seen.hasOtherRoot ? await fetchSuccessor(target, domain, pinned?.pins ?? []) : undefined;
    if (successor === undefined) throw error;
    return successor;
  }
}

/** Returns the root certificate that a registry presented. Throws an EnrolmentError if it is not acceptable. */
function readRoot(socket: TLSSocket, domain: string): X509Certificate {
  const presented = socket.getPeerX509Certificate();
  const root = presented?.issuerCertificate;
  const expired = findExpiredRoot(root?.toString() ?? '', Date.now());
  if (expired !== undefined)
    throw new EnrolmentError(describeExpiredRoot(expired), { stage: 'tls', remedy: AFTER_ROOT_EXPIRY });
  const problem = checkRegistryIdentity(presented?.raw, domain);
  if (problem !== undefined) throw problem;
  if (root === undefined) throw new EnrolmentError('the server presented no root certificate', { stage: 'tls' });
  return root;
}

function pinMismatchError({ by }: Pinned): EnrolmentError {
  const { which, remedy } = PIN_MISMATCH[by];
  return new EnrolmentError(`the registry's root certificate does not match ${which}`, {
    stage: 'tls',
    remedy: `${remedy}; if that does not help, another server may be intercepting connections to the registry`,
  });
}

/** Returns an error unless the peer is a registry. Root proxies share its root CA but must not receive tokens. */
function checkRegistryIdentity(der: Uint8Array | undefined, domain: string): EnrolmentError | undefined {
  const verified = readVerifiedCertificate(der ?? new Uint8Array(), Date.now(), { domain, eku: 'server' });
  const identity = verified.kind === 'problem' ? verified : verified.identity;
  if (identity.kind === 'registry') return undefined;
  if (identity.kind === 'problem') {
    const remedy = "check the address, the domain (--domain) and this machine's clock";
    return new EnrolmentError(`the server is not a registry of ${domain}: ${identity.detail}`, {
      stage: 'tls',
      remedy,
    });
  }
  return new EnrolmentError(`the server is ${describeIdentity(identity)}, not a registry`, {
    stage: 'tls',
    remedy: 'use the public port of the root proxies (7200) or the enrolment port of a registry (7101)',
  });
}

async function connect(
  target: EnrolmentAddress,
  domain: string,
  options: Pick<ConnectionOptions, 'ca' | 'rejectUnauthorized' | 'checkServerIdentity'>,
  verify?: (socket: TLSSocket) => void,
): Promise<TLSSocket> {
  const tls = {
    minVersion: 'TLSv1.3',
    ALPNProtocols: ['http/1.1'],
    servername: `enrol.${domain}`,
    ...options,
  } as const;
  const { via: proxy, transport = clientTransport(), timeoutMs = TIMEOUT_MS } = target;
  // Dial the address several times, because a load balancer may route a retry around a frozen root proxy. If the caller
  // set a timeout, it has other addresses to try, so dial only once.
  const address = Array<string>(target.timeoutMs === undefined ? ATTEMPTS : 1).fill(formatHostPort(target));
  const route = { address, proxy, transport, timeoutMs };
  try {
    return await openTls(route, (socket) => startTls({ ...tls, socket }), verify);
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error;
    const { stage, reason, detail, cause } = error;
    // Add no advice to a WebSocket error, whose message already ends with a remedy.
    const advised = error instanceof WebSocketConnectError ? 'other' : reason;
    const [dialled] = transport?.redirect(address)?.address ?? [];
    throw withAddress(
      { ...target, ...parseHostPort(dialled ?? '') },
      cause instanceof EnrolmentError
        ? cause
        : new EnrolmentError(addDefaultPort(detail, advised), { stage, reason, cause, remedy: suggestRemedy(advised) }),
    );
  }
}

/**
 * Appends a hint about the default port. The hint is not passed as a remedy, because `detail` ends with a question mark
 * and remedies are appended after a semicolon.
 */
function addDefaultPort(detail: string, reason: ConnectReason): string {
  return reason === 'other-service' || reason === 'not-tls'
    ? `${detail} (agents and users connect to port 7200 by default)`
    : detail;
}

function suggestRemedy(reason: ConnectReason): string {
  return reason === 'server-closed' ? 'check that a root proxy is running there and can reach a registry' : '';
}

/** Prefixes the message of an EnrolmentError with the address. */
function withAddress(target: EnrolmentAddress, error: unknown): unknown {
  if (!(error instanceof EnrolmentError)) return error;
  const { stage, reason, code, remedy, final, cause } = error;
  const where = `${formatHostPort(target)}${target.via === undefined ? '' : ` through ${target.via.name}`}`;
  return new EnrolmentError(`${where}: ${error.message}`, { stage, reason, code, remedy, final, cause });
}
