import { backoffMs, equalJitterMs } from '@xylem/base';
import { joinByToken } from '../joining/enrolment.ts';
import type { JoinIdentity } from '../joining/enrolment.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { isFleetSecret } from '../joining/fleet-join.ts';
import {
  hasIdentity,
  readIdentityDirectory,
  isFormat1Certificate,
  describeIdentity,
  formatTokenCommand,
  parseIdentity,
  parseJoinToken,
  KeyFileError,
  readSecret,
  repairIdentityDirectory,
  readUriSansFromPem,
} from '@xylem/pki';
import { isMissingFile } from '@xylem/platform/read-text';
import type { EnrolmentAddress, StoredIdentity, Identity, Secret } from '@xylem/pki';
import { AutoRenewingIdentity, REFUSAL_RETRY } from './auto-renewing-identity.ts';
import type { IdentityEvent } from './auto-renewing-identity.ts';
import { Renewer } from './renewer.ts';

/** Events of a service's credentials: the identity events, plus the outcome of joining. */
export type CredentialEvent =
  | IdentityEvent
  /** The service joined at startup. */
  | { readonly kind: 'joined'; readonly facts: StoredIdentity['facts'] }
  | { readonly kind: 'join-failed'; readonly detail: string };

/** Settings for an identity that joins with a token and renews automatically. */
export interface CredentialDirectory {
  readonly directory: string;
  /** Path of the join token, or `-` for standard input. Read only if there is no identity or it cannot be renewed. */
  readonly tokenFile: string | undefined;
  /** Returns the enrolment addresses. Called before each attempt. */
  readonly addresses: () => readonly EnrolmentAddress[];
  /** The command for joining manually, quoted in error messages. */
  readonly joinCommand: string;
}

export interface CredentialOptions {
  readonly domain: string;
  /** The identity that the configuration expects. */
  readonly identity: Identity;
  readonly folder: CredentialDirectory;
  /**
   * Whether to keep retrying when the renewal of an expired certificate is refused. A revoked identity is never
   * retried.
   */
  readonly retriesRefusal?: boolean;
  readonly onEvent: (event: CredentialEvent) => void;
}

/** Credentials could not be obtained. The one-line message gives the cause and the remedy. */
export class CredentialError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'CredentialError';
  }
}

/** Whether the error is caused by the credential configuration or files, so that a restart will not fix it. */
export function isCredentialProblem(error: unknown): boolean {
  return error instanceof CredentialError || error instanceof KeyFileError;
}

/** Backoff grows slowly, because after a power failure the registry is usually only seconds from being ready. */
const RETRY = { minMs: 500, growth: 1.5, maxMs: 10_000 } as const;

/**
 * Opens a service's credentials, joining first if necessary and retrying until a registry responds. Rejects with a
 * CredentialError or KeyFileError on a permanent failure, or if the files belong to another identity.
 */
export async function openCredentials(options: CredentialOptions): Promise<AutoRenewingIdentity> {
  const { folder } = options;
  const renewer = new Renewer(folder.directory);
  const repair = repairIdentityDirectory(folder.directory);
  if (repair !== undefined) options.onEvent({ kind: 'folder-broken', detail: repair });
  await joinIfNeeded(options, renewer);
  const renewing = new AutoRenewingIdentity({
    renewer,
    directory: folder.directory,
    addresses: folder.addresses,
    onEvent: options.onEvent,
  });
  const problem = describeMismatch(renewing.current().cert, options, `identity.dir: ${folder.directory} holds`);
  if (problem !== undefined) {
    renewing.close();
    throw new CredentialError(problem);
  }
  return renewing;
}

/** Returns an error message if the certificate is not for the configured identity, since peers would reject it. */
function describeMismatch(
  cert: string,
  { domain, identity: wanted }: CredentialOptions,
  subject: string,
): string | undefined {
  const uris = readUriSansFromPem(cert);
  const found = 'kind' in uris ? uris : parseIdentity(uris, domain);
  if (found.kind === 'problem') return `${subject} a certificate that cannot be used: ${found.detail}`;
  const [is, should] = [describeIdentity(found), describeIdentity(wanted)];
  if (is === should) return undefined;
  return `${subject} the certificate of ${is}, but the configuration specifies ${should}; correct the configured name or the directory`;
}

async function joinIfNeeded(options: CredentialOptions, renewer: Renewer): Promise<void> {
  const { folder } = options;
  const { directory, tokenFile, joinCommand } = folder;
  const ended = describeUnusableIdentity(directory);
  if (ended === undefined || (ended !== 'none' && (await renewExpired(options, renewer)))) return;
  const what =
    ended === 'none'
      ? `identity.dir: ${directory} holds no identity`
      : `identity.dir: the identity in ${directory} ${ended}`;
  const remedy = `create a token on a registry (${tokenCommand(options.identity)}) and run: ${joinCommand}`;
  if (tokenFile === undefined) throw new CredentialError(`${what}; ${remedy}`);
  if (tokenFile !== '-' && isMissingFile(tokenFile)) {
    throw new CredentialError(`${what}, and identity.tokenFile ${tokenFile} does not exist; ${remedy}`);
  }
  const token = parseJoinToken((await readSecret(tokenFile, 'join token')).reveal());
  if (token === undefined) {
    throw new CredentialError(
      `identity.tokenFile: ${tokenFile} does not contain a join token; tokens begin with "xylem-join."`,
    );
  }
  const join = { directory, domain: options.domain, token, as: joinAs(options.identity) };
  for (let failures = 0; ; failures += 1) {
    try {
      const { facts } = await joinByToken({ ...join, addresses: folder.addresses() });
      return options.onEvent({ kind: 'joined', facts });
    } catch (error) {
      const detail = joinFailure(error, what);
      options.onEvent({ kind: 'join-failed', detail });
    }
    await backOff(failures);
  }
}

/** Renews an identity that expired while the service was down, with retries. Returns false on permanent rejection. */
async function renewExpired(options: CredentialOptions, renewer: Renewer): Promise<boolean> {
  const { onEvent, folder } = options;
  let awaited: string | undefined;
  let refusals = 0;
  const refused: RefusedToken = { text: undefined };
  for (let failures = 0; ; failures += 1) {
    try {
      const { facts } = await renewer.renew(folder.addresses());
      onEvent({ kind: 'renewed', facts });
      return true;
    } catch (error) {
      if (!(error instanceof EnrolmentError)) throw error;
      const detail = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
      const mayBeUndone = options.retriesRefusal === true && error.code !== 'revoked';
      const isWaiting = error.final ? mayBeUndone : error.code === 'approval-pending';
      // Also try the join token if the CA is untrusted: without a CA hand-over, only a new token's pin can restore
      // trust.
      const mayJoin = isWaiting || error.reason === 'untrusted-ca';
      if (mayJoin && (await tryJoinToken(options, refused, error.final))) return true;
      const kind = error.final ? 'renewal-refused' : isWaiting ? 'approval-pending' : 'renewal-failed';
      if (detail !== awaited) onEvent({ kind, detail });
      awaited = isWaiting ? detail : undefined;
      if (error.final && !isWaiting) return false;
      refusals = error.final ? refusals + 1 : 0;
    }
    await (refusals > 0 ? backOff(refusals - 1, REFUSAL_RETRY) : backOff(failures));
  }
}

/** The last join token that a registry rejected permanently. It is not sent again. */
interface RefusedToken {
  text: Secret<string> | undefined;
}

/**
 * Joins with the configured token. Returns false if there is no usable token or the join fails. Unlike the renewal of a
 * long-expired certificate, joining with a single-use token needs no approval.
 */
async function tryJoinToken(
  { folder, domain, identity, onEvent }: CredentialOptions,
  refused: RefusedToken,
  isNameLost = false,
): Promise<boolean> {
  const { directory, tokenFile } = folder;
  // Reading standard input could block for ever.
  if (tokenFile === undefined || tokenFile === '-' || isMissingFile(tokenFile)) return false;
  let text: Secret<string> | undefined;
  try {
    text = await readSecret(tokenFile, 'join token');
    if (text.reveal() === refused.text?.reveal()) return false;
    const token = parseJoinToken(text.reveal());
    // Joining with a fleet token registers a new device under another name, so do that only if the old identity can no
    // longer be renewed.
    if (token === undefined || (isFleetSecret(token.secret.reveal()) && !isNameLost)) return false;
    const { facts } = await joinByToken({
      directory,
      domain,
      token,
      as: joinAs(identity),
      addresses: folder.addresses(),
    });
    onEvent({ kind: 'joined', facts });
    return true;
  } catch (error) {
    // Remember a rejected token so that it is not resent. The file usually still holds the token of the first join.
    if (error instanceof EnrolmentError && error.final) refused.text = text;
    if (error instanceof EnrolmentError || error instanceof KeyFileError) return false;
    throw error;
  }
}

/**
 * Returns why the stored identity needs renewal before use, 'none' if there is no identity, or undefined if it is
 * usable.
 */
function describeUnusableIdentity(directory: string): string | undefined {
  if (!hasIdentity(directory)) return 'none';
  const { facts, material } = readIdentityDirectory(directory);
  if (Date.now() >= facts.notAfterMs) return `expired at ${new Date(facts.notAfterMs).toISOString()}`;
  // Peers verify signed statements against the root alone, so a certificate of an intermediate CA must be renewed.
  return isFormat1Certificate(material.cert)
    ? 'has an outdated format and the registry refused to renew it'
    : undefined;
}

/** Returns the message of a retryable join failure. Throws for any other failure. */
function joinFailure(error: unknown, what: string): string {
  if (!(error instanceof EnrolmentError)) throw error;
  const detail = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
  if (error.final) throw new CredentialError(`${what}, and joining was refused: ${detail}`, { cause: error });
  return detail;
}

function joinAs(identity: Identity): JoinIdentity {
  switch (identity.kind) {
    case 'agent':
      return { role: 'agent', leaf: identity.leaf, name: identity.agent };
    case 'proxy':
      return { role: 'proxy', name: identity.proxy };
    case 'registry':
    case 'user':
    case 'delegate':
    case 'share':
      throw new Error(`assertion failed: a ${identity.kind} cannot join with a token`);
  }
}

function tokenCommand(identity: Identity): string {
  const as = joinAs(identity);
  return formatTokenCommand(as.role === 'agent' ? `leaf/${as.leaf}/agent/${as.name}` : `${as.role}/${as.name}`);
}

function backOff(failures: number, retry: typeof RETRY | typeof REFUSAL_RETRY = RETRY): Promise<void> {
  const ms = equalJitterMs(backoffMs(failures, retry), Math.random());
  return new Promise((resolve) => setTimeout(resolve, ms));
}
