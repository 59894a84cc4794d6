import { errorMessage } from '@xylem/base';
import { explainDescriptorError, explainLookupShortage } from './file-descriptors.ts';

export type ConnectStage = 'resolve' | 'tcp' | 'tls' | 'http2' | 'deadline';

/** Why a connection attempt failed. Callers branch on this code, never on the message. */
export type ConnectReason =
  | 'refused'
  | 'unknown-host'
  | 'dns-unavailable'
  | 'no-route'
  | 'timeout'
  | 'server-closed'
  /** The server speaks TLS, but none of the requested application protocols. */
  | 'other-service'
  | 'not-tls'
  /** Small packets get through in both directions, but large packets are lost in at least one direction. */
  | 'packet-size'
  | 'untrusted-ca'
  /** Any other problem with a certificate, such as its validity period or its names. */
  | 'bad-certificate'
  /** This process or its machine is out of file descriptors. */
  | 'no-descriptors'
  | 'other';

export interface ConnectErrorOptions extends ErrorOptions {
  readonly reason?: ConnectReason | undefined;
  readonly hint?: string | undefined;
}

/** A failed connection attempt. `stage` is the step that failed. */
export class ConnectError extends Error {
  override readonly name = 'ConnectError';
  readonly stage: ConnectStage;
  readonly reason: ConnectReason;
  /** The address that was dialled last. */
  readonly address: string;
  /** What was observed. */
  readonly problem: string;
  /** A hint at the likely cause, usually a question. Callers add their own remedy only if there is no hint. */
  readonly hint: string | undefined;
  /** The problem, followed by the hint. */
  readonly detail: string;

  constructor(stage: ConnectStage, address: string, problem: string, options: ConnectErrorOptions = {}) {
    const detail = options.hint === undefined ? problem : `${problem}; ${options.hint}`;
    super(`cannot connect to ${address}: ${detail} (${stage})`, options);
    this.stage = stage;
    this.reason = options.reason ?? 'other';
    this.address = address;
    this.problem = problem;
    this.hint = options.hint;
    this.detail = detail;
  }
}

type Diagnosis = readonly [reason: ConnectReason, problem: string, hint?: string];

/** An error that carries its own diagnosis. `toConnectError` adds the stage and the address. */
export class DiagnosedError extends Error {
  readonly diagnosis: Diagnosis;

  constructor(diagnosis: Diagnosis, options?: ErrorOptions) {
    super(diagnosis.slice(1).join('; '), options);
    this.diagnosis = diagnosis;
  }
}

/** Translates an error of Node or OpenSSL into a reason, a cause and a hint. */
export function toConnectError(stage: ConnectStage, address: string, cause: unknown): ConnectError {
  if (cause instanceof ConnectError) return cause;
  const text = errorMessage(cause);
  const unresolved = stage === 'tcp' && /\b(?:ENOTFOUND|EAI_AGAIN|EAI_FAIL|ENODATA)\b/.test(text);
  const shortage = unresolved ? explainLookupShortage(cause) : explainDescriptorError(cause);
  if (shortage !== undefined)
    return new ConnectError(stage, address, `this process ${shortage}`, { cause, reason: 'no-descriptors' });
  const [reason, problem, hint] = cause instanceof DiagnosedError ? cause.diagnosis : diagnose(text);
  return new ConnectError(unresolved ? 'resolve' : stage, address, problem, { cause, reason, hint });
}

export function lateHelloError(address: string): ConnectError {
  const hint = 'is the link very slow or congested?';
  return new ConnectError('deadline', address, 'the server stopped waiting for the TLS handshake', {
    reason: 'timeout',
    hint,
  });
}

/** Returns the error for a connection attempt that timed out, often because a firewall drops its packets. */
export function connectTimeoutError(address: string, stage: ConnectStage): ConnectError {
  const [problem, hint] =
    stage === 'tcp'
      ? ['no answer', 'is the port open in the server firewall?']
      : ['the server accepted the connection but did not respond', 'is the server process stopped or overloaded?'];
  return new ConnectError('deadline', address, problem, { reason: 'timeout', hint });
}

const SERVER_CLOSED: Diagnosis = ['server-closed', 'the server closed the connection'];

/** Returns the error for a server that closed the connection during a handshake. */
export function serverClosedError(): Error {
  return new DiagnosedError(SERVER_CLOSED);
}

const CHECK_PORT = 'is the port right?';
const NOT_RENEWED = "the server has not renewed it or its CA has expired, unless this machine's clock is ahead";
const CLOCKS_DIFFER = "the server's clock is ahead, or this machine's is behind";
const NO_ROUTE = ['no-route', 'no route to the host'] as const;
/**
 * Since macOS 15, a program without the Local Network permission gets EHOSTUNREACH for local hosts (Apple's TN3179).
 */
const LOCAL_NETWORK =
  'if the host is on the local network, is this program allowed under System Settings > Privacy & Security > Local Network?';
/** Only a guess, because a firewall may send the same alert. */
const ON_HOLD =
  'is the server a restored copy on hold? It refuses connections until its original has been silent for two minutes; to end the hold at once, stop the original and restart the copy';

/** The patterns match the messages of Node and OpenSSL. */
const DIAGNOSES: readonly (readonly [RegExp, Diagnosis])[] = [
  [/ENOTFOUND|ENODATA/, ['unknown-host', 'the host name is unknown']],
  [/EAI_AGAIN|^cannot resolve /, ['dns-unavailable', 'the host name cannot be resolved now', 'is DNS reachable?']],
  [/ECONNREFUSED/, ['refused', 'connection refused', 'is the server running there?']],
  [/EHOSTUNREACH|ENETUNREACH/, NO_ROUTE],
  [/ECONNRESET|socket disconnected before secure TLS/, SERVER_CLOSED],
  [
    /alert no application protocol|\bALPN\b/,
    ['other-service', 'a different service is listening on this port', CHECK_PORT],
  ],
  [/alert access denied/, ['other', 'the TLS handshake was denied', ON_HOLD]],
  [/wrong version number|packet length too long/, ['not-tls', 'the server did not answer with TLS', CHECK_PORT]],
  [/certificate has expired/, ['bad-certificate', "the server's certificate has expired", NOT_RENEWED]],
  [/certificate is not yet valid/, ['bad-certificate', "the server's certificate is not valid yet", CLOCKS_DIFFER]],
  [
    /unable to (?:verify|get)|self-signed certificate|certificate signature failure/,
    ['untrusted-ca', "the server's certificate is not signed by a trusted CA"],
  ],
];

/** Matches Node's host name mismatch error, to extract the expected and actual names. */
const OTHER_NAME = /does not match certificate's altnames: Host: (\S+?)\.? is not in the cert's altnames: (.*)/;
/**
 * Matches an OpenSSL error, such as `4091...:error:0A000438:SSL routines:ssl3_read_bytes:tlsv1 alert internal
 * error:...:SSL alert number 80`.
 */
const OPENSSL = /\berror:[0-9A-F]{8}:[^:]*:[^:]*:([^:\n]+)/;

function diagnose(text: string): Diagnosis {
  if (process.platform === 'darwin' && text.includes('EHOSTUNREACH')) return [...NO_ROUTE, LOCAL_NETWORK];
  const known = DIAGNOSES.find(([pattern]) => pattern.test(text))?.[1];
  if (known !== undefined) return known;
  const [, wanted, names = ''] = OTHER_NAME.exec(text) ?? [];
  if (wanted !== undefined) {
    const who = /\bURI:spiffe:\/\/([^,\s]+)/.exec(names)?.[1] ?? names;
    return ['bad-certificate', `the server is ${who}, not ${wanted}`, 'are the port and domain right?'];
  }
  const alert = OPENSSL.exec(text)?.[1];
  const reason = (alert ?? text).includes('certificate') ? 'bad-certificate' : 'other';
  return [reason, alert === undefined ? text : `TLS failed: ${alert}`];
}
