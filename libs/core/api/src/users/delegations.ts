/** Creates, lists and revokes delegated logins. See "Enrolment" in docs/reference/protocol.md. */
import { errorMessage, isName } from '@xylem/base';
import type { Delegation } from '@xylem/base';
import {
  createCsr,
  delegationSchema,
  generatePrivateKey,
  parseIdentity,
  pemToDer,
  readIdentityDirectory,
  readIdentityMetadata,
} from '@xylem/pki';
import { endorseDelegation } from '@xylem/pki/signers';
import * as z from 'zod';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS } from '../joining/enrolment-exchange.ts';
import {
  sendSignedRequest,
  storeIssuedCertificate,
  tryUntilSent,
  verifyIssuedCertificate,
} from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';
import { readLoginSignature, storeLoginSignature } from './login-signature.ts';
import { readMfaProof, storeMfaProof } from './mfa.ts';
import { signLogout } from './login.ts';
import { saveLogout } from './saved-logouts.ts';

export const DELEGATIONS_PATH = '/v1/delegations';
export const MAX_DELEGATED_TARGETS = 8;

const creationSchema = z.strictObject({
  name: z.string().refine(isName),
  durationMs: z.int().min(1_000),
  /**
   * The targets to delegate. The registry fills in a missing port. `privileges` defaults to all that the user may
   * currently delegate.
   */
  scope: z
    .array(delegationSchema.shape.scope.element.partial({ privileges: true }))
    .min(1)
    .max(MAX_DELEGATED_TARGETS),
  request: z.string().max(2_048),
  mfaProof: z.string().max(4_096).optional(),
});
export type DelegationCreation = z.output<typeof creationSchema>;

/** A request to create, revoke or list delegated logins. The client signs its JSON encoding. */
export const delegationRequestSchema = z.strictObject({
  create: creationSchema.optional(),
  revoke: z.string().max(64).optional(),
});

export interface CreatedDelegation {
  readonly user: string;
  readonly delegation: Delegation;
  /** When the parent login's second-factor verification becomes too old for one of the targets. */
  readonly mfaUntilMs: number | undefined;
  /** Warnings about restrictions of the delegated login that a target may not fully enforce. */
  readonly warnings: readonly string[];
}

/** Creates a delegated login from the login in the directory `from`, and stores it in the directory `to`. Rejects with an EnrolmentError or a KeyFileError. */
export async function createDelegation(
  from: string,
  to: string,
  wanted: Omit<DelegationCreation, 'request' | 'mfaProof'>,
  proxyFor: HttpProxyResolver,
): Promise<CreatedDelegation> {
  const [parent, csr] = [readIdentityDirectory(from), createCsr(generatePrivateKey())];
  const { domain, enrol, notAfterMs } = parent.facts;
  const text = JSON.stringify({ create: { ...wanted, request: csr.request, mfaProof: readMfaProof(from) } });
  const shape = ENROLMENT_RESPONSE_SCHEMAS.granted.extend({
    mfaProof: z.string().optional(),
    mfaUntilMs: z.int().optional(),
    warnings: z.array(z.string()).default([]),
  });
  const answer = await sendSignedRequest(parent, DELEGATIONS_PATH, text, shape, proxyFor, tryUntilSent);
  const identity = verifyIssuedCertificate(answer, csr, domain);
  const [certificate] = pemToDer(answer.certificate);
  if (identity.kind !== 'delegate' || certificate === undefined)
    throw new EnrolmentError('the registry did not return a certificate for a delegated login', { stage: 'http' });
  try {
    saveLogout(from, signLogout(parent));
  } catch (error) {
    answer.warnings.push(`${errorMessage(error)}; if you log in again, xylem logout will not end this delegated login`);
  }
  const signature = readLoginSignature(from);
  storeLoginSignature(to, signature && endorseDelegation(certificate, parent.material.key, { notAfterMs, signature }));
  storeMfaProof(to, answer.mfaProof);
  storeIssuedCertificate(to, enrol, answer, csr);
  return {
    user: identity.user,
    delegation: identity.delegation,
    mfaUntilMs: answer.mfaUntilMs,
    warnings: answer.warnings,
  };
}

/** Returns the user's delegated logins. If `revoke` is set, first revokes the delegated login with that ID. */
export async function requestDelegations(
  directory: string,
  proxyFor: HttpProxyResolver,
  revoke?: string,
): Promise<readonly Delegation[]> {
  const shape = z.object({ delegations: z.array(delegationSchema) });
  const login = readIdentityDirectory(directory);
  return (await sendSignedRequest(login, DELEGATIONS_PATH, JSON.stringify({ revoke }), shape, proxyFor)).delegations;
}

/** Returns undefined unless the directory holds a delegated login. */
export function readDelegation(directory: string): Pick<CreatedDelegation, 'user' | 'delegation'> | undefined {
  const { identity: path = '', domain = '' } = readIdentityMetadata(directory) ?? {};
  const identity = parseIdentity([`spiffe://${domain}/${path}`], domain);
  return identity.kind === 'delegate' ? identity : undefined;
}
