/** Authenticates requests by access token, signature or client certificate. Failures throw a RegistryRequestError. */
import {
  verifySignedRequest,
  delegationRevocationName,
  describeIdentity,
  isLogin,
  keyFingerprint,
  verifyCertificate,
} from '@xylem/pki';
import type { PresentedCertificate, SignedRequest } from '@xylem/pki';
import type { AccessToken, StatementVerifier, VerifiedStatement } from '@xylem/pki/statements';
import { suggest } from '@xylem/base';
import type { Delegation, Remedy } from '@xylem/base';
import { RegistryRequestError } from './errors.ts';
import type { Call, EnrolmentCall } from './operation.ts';

export interface ProofServices {
  readonly domain: string;
  readonly verifier: Pick<StatementVerifier, 'accessToken'>;
  readonly caService: { readonly keyring: { readonly issuer: { readonly ca: string } } };
  /**
   * Both methods return why a credential issued to `identity` at `issuedAtMs` is no longer valid, or undefined if it is
   * valid.
   */
  readonly callers: {
    refusal(identity: string, issuedAtMs: number): string | undefined;
    finalRefusal(
      identity: string,
      issuedAtMs: number,
    ): { readonly detail: string; readonly remedy: Remedy | string } | undefined;
  };
}

type ProofContext = EnrolmentCall & ProofServices;

/** A verified access token and its text. */
export type PresentedToken = VerifiedStatement<AccessToken> & { readonly text: string };

export interface TokenLogin {
  readonly user: string;
  readonly issuedAtMs: number;
  readonly token: PresentedToken;
}

export interface SignedLogin extends PresentedCertificate {
  readonly user: string;
}

const LOG_IN = suggest('sign-in');

/** Accepts an access token that has neither expired nor been revoked. */
export async function authenticateToken(
  { accessToken }: { readonly accessToken: string },
  { verifier, callers }: ProofServices,
): Promise<TokenLogin> {
  const token = await verifier.accessToken(accessToken);
  if (token.kind === 'refused') throw new RegistryRequestError('token-refused', token.detail, LOG_IN);
  const { content, issuedAtMs } = token;
  const ended = callers.finalRefusal(`user/${content.user}`, issuedAtMs);
  if (ended !== undefined) throw new RegistryRequestError('revoked', ended.detail, ended.remedy, { status: 401 });
  return { user: content.user, issuedAtMs, token: { ...token, text: accessToken } };
}

/** Accepts a request that is signed with the key of a user's valid login. */
export function authenticateSignature(request: SignedRequest, context: ProofContext): SignedLogin {
  return requireUser(verifySignature(request, context), context);
}

/**
 * Like `authenticateSignature`, for a gRPC call, where the TLS handshake proves possession of the user's key. Rejects a
 * call that a root proxy makes with the user's access token.
 */
export function authenticateConnection(context: Call & ProofServices): SignedLogin {
  const { peer, caService, domain } = context;
  const verified = verifyCertificate(peer.certificate, caService.keyring.issuer.ca, Date.now(), {
    domain,
    eku: 'client',
  });
  if (verified.kind === 'problem') throw new RegistryRequestError('certificate-refused', verified.detail, LOG_IN);
  return requireUser({ ...verified, key: keyFingerprint(verified.publicKey) }, context);
}

/** Accepts a request that is signed with the key of an agent's valid certificate. */
export function authenticateAgent(
  request: SignedRequest,
  context: ProofContext,
): { readonly leaf: string; readonly agent: string; readonly issuedAtMs: number } {
  const { identity, issuedAtMs, notAfterMs } = verifySignature(request, context);
  if (identity.kind !== 'agent') throw new RegistryRequestError('denied', 'this request requires an agent certificate');
  const name = `leaf/${identity.leaf}/agent/${identity.agent}`;
  const ended = notAfterMs < Date.now() ? 'its certificate has expired' : context.callers.refusal(name, issuedAtMs);
  if (ended !== undefined) throw new RegistryRequestError('revoked', ended);
  return { ...identity, issuedAtMs };
}

/** Returns the certificate whose key signed the request. The certificate may have expired or been revoked. */
export function verifySignature(request: SignedRequest, context: ProofContext): PresentedCertificate {
  const presented = checkSignature(request, context);
  if (presented.kind === 'problem') throw new RegistryRequestError('certificate-refused', presented.detail, LOG_IN);
  return presented;
}

/** Like `verifySignature`, but returns a verification failure instead of throwing. */
export function checkSignature(
  request: SignedRequest,
  { path, caService, domain }: ProofContext,
): ReturnType<typeof verifySignedRequest> {
  return verifySignedRequest(path, request, caService.keyring.issuer.ca, domain);
}

function requireUser(presented: PresentedCertificate, context: ProofServices): SignedLogin {
  if (presented.identity.kind !== 'delegate') return requireLogin(presented, context);
  throw new RegistryRequestError(
    'denied',
    `${describeIdentity(presented.identity)} may only list and connect to its nodes`,
    '',
  );
}

/**
 * Checks that the certificate belongs to a valid login. Also accepts a delegated login, whose scope the caller must
 * enforce.
 */
export function requireLogin(
  presented: PresentedCertificate,
  { callers }: ProofServices,
): SignedLogin & { readonly delegation: Delegation | undefined } {
  const { identity, issuedAtMs, notAfterMs } = presented;
  if (!isLogin(identity)) throw new RegistryRequestError('invalid', 'this request requires a user certificate');
  const { user, delegation } = identity;
  const ended =
    notAfterMs < Date.now()
      ? { detail: 'your login has expired', remedy: LOG_IN }
      : (callers.finalRefusal(`user/${user}`, issuedAtMs) ??
        (delegation && callers.finalRefusal(delegationRevocationName(user, delegation.id), 0)));
  if (ended !== undefined)
    throw new RegistryRequestError(
      'revoked',
      ended.detail,
      delegation ? `ask ${user} for another delegated login` : ended.remedy,
    );
  return { ...presented, user, delegation };
}
