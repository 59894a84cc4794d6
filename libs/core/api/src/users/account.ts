import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatHostPort } from '@xylem/net';
import * as z from 'zod';
import { readIdentityDirectory, KeyFileError, signRequest } from '@xylem/pki';
import { connectVerified } from '../joining/enrolment-connection.ts';
import { sendEnrolmentRequest } from '../joining/enrolment-exchange.ts';
import { tryUntilSent } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';
import { ACCESS_TOKEN_FILE } from './login.ts';
import { MFA_PATH, mfaAnswerSchema, mfaChallengeSchema, recoveryCodesSchema, storeMfaProof } from './mfa.ts';
import type { MfaChallenge, MfaPrompt } from './mfa.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { readDelegation } from './delegations.ts';

/** HTTP path at which users read their own account and change its credentials. */
export const ACCOUNT_PATH = '/v1/account';
/** HTTP path for inspecting and redeeming an invitation or reset link. */
export const INVITATION_PATH = '/v1/invitation';

const accountSchema = z.object({
  user: z.string(),
  groups: z.array(z.string()),
  /** Additional SSH account names that `{user}` in a policy rule expands to, besides the user's own name. */
  logins: z.array(z.string()),
  /** The SSH accounts that the policy grants on at least some nodes. */
  sshAccounts: z.array(z.string()).optional(),
  /** The number of further accounts, if `sshAccounts` leaves some out. */
  moreSshAccounts: z.int().optional(),
  isAdmin: z.boolean(),
  hasPassword: z.boolean(),
  /** The user's OpenID provider, or an empty string for a local user. */
  issuer: z.string(),
  sshKeys: z.array(z.object({ fingerprint: z.string(), type: z.string(), comment: z.string() })),
  passkeys: z.array(z.object({ id: z.string(), name: z.string(), addedAtMs: z.int() })),
  /** `totpAddedAtMs` is 0 without an authenticator app. */
  mfa: z.object({ totpAddedAtMs: z.int(), recoveryCodesLeft: z.int(), isRequired: z.boolean() }),
  /** Returned for `add-totp`. The client answers this challenge to complete the enrolment. */
  mfaChallenge: mfaChallengeSchema.optional(),
  /** The response to `new-recovery-codes`. */
  recoveryCodes: recoveryCodesSchema.optional(),
});

/** A user's own view of their account. It contains secrets only in the response to the change that creates them. */
export type AccountSummary = z.output<typeof accountSchema>;

/** The body of an account request, without the access token. */
export interface AccountRequest {
  readonly change?: { readonly action: string; readonly [field: string]: unknown };
  readonly currentPassword?: string | undefined;
}

/**
 * Applies a change, if any, to the account that is logged in at `directory`, and returns the account. Rejects with an
 * EnrolmentError, or with a KeyFileError if there is no login.
 */
export async function sendAccountRequest(
  directory: string,
  request: AccountRequest,
  proxyFor: HttpProxyResolver = () => undefined,
): Promise<AccountSummary> {
  return send(
    directory,
    ACCOUNT_PATH,
    { ...request, accessToken: readAccessToken(directory) },
    accountSchema,
    proxyFor,
  );
}

/** Starts a challenge with which the login in `directory` can verify a second factor again. */
export async function startMfaChallenge(directory: string, proxyFor: HttpProxyResolver): Promise<MfaChallenge> {
  return send(directory, MFA_PATH, { accessToken: readAccessToken(directory) }, mfaChallengeSchema, proxyFor);
}

/**
 * Prompts the user to answer a challenge, and stores the resulting statement, which proves the second factor to agents.
 */
export async function answerMfaChallenge(
  directory: string,
  challenge: MfaChallenge,
  prompt: MfaPrompt,
  proxyFor: HttpProxyResolver,
): Promise<void> {
  const { ticket } = challenge;
  const { certificate, signature } = signRequest(MFA_PATH, readIdentityDirectory(directory).material, ticket);
  const { mfaProof } = await prompt(challenge, (code) =>
    send(directory, MFA_PATH, { ticket, code, device: { certificate, signature } }, mfaAnswerSchema, proxyFor),
  );
  storeMfaProof(directory, mfaProof);
}

async function send<Answer>(
  directory: string,
  path: string,
  body: object,
  shape: z.ZodType<Answer>,
  proxyFor: HttpProxyResolver,
): Promise<Answer> {
  const { facts, material } = readIdentityDirectory(directory);
  const addresses = facts.enrol.map((address) => ({ ...address, via: proxyFor(formatHostPort(address)) }));
  return tryUntilSent(addresses, async (address) => {
    const socket = await connectVerified(address, facts.domain, material.ca);
    return sendEnrolmentRequest(socket, path, `enrol.${facts.domain}`, body, shape);
  });
}

function readAccessToken(directory: string): string {
  const file = join(directory, ACCESS_TOKEN_FILE);
  try {
    return readFileSync(file, 'utf8').trim();
  } catch {
    if (readDelegation(directory) === undefined) throw new KeyFileError(file, 'cannot be read');
    throw new EnrolmentError('a delegated login may only list and connect to its nodes', {
      stage: 'answer',
      code: 'denied',
      final: true,
    });
  }
}
