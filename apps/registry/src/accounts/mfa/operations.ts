import type { AuthenticationResponseJSON } from '@simplewebauthn/server';
import { MFA_PATH } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { authenticateToken, checkSignature } from '@xylem/operations/proofs';
import type { ProofServices } from '@xylem/operations/proofs';
import { accessTokenField, deviceField, webAuthnField } from '@xylem/operations/request-body';
import { loginId } from '@xylem/pki';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import { completeLogin } from '../login/complete-login.ts';
import type { PassedChallenge } from './mfa.ts';

type Services = ProofServices & Pick<AccountServices, 'logins'>;

const passkey = webAuthnField<AuthenticationResponseJSON>().optional();
const answerBody = z.strictObject({
  ticket: z.string().min(1).max(128),
  code: z.string().max(128).optional(),
  passkey,
  /**
   * The login's certificate and a signature over the ticket. The resulting statement is bound to the certificate's key.
   */
  device: deviceField.optional(),
});
const mfaBody = z.union([
  z.strictObject({ accessToken: accessTokenField }),
  z.strictObject({ approval: z.string().regex(/^[\w-]{0,64}$/), passkey, code: answerBody.shape.code }),
  answerBody,
]);

/** Starts or answers a challenge. See "Second factors" in docs/reference/protocol.md. */
export const PRESENT_FACTOR: Operation<Services> = enrolmentOperation(
  { path: MFA_PATH, body: mfaBody },
  {
    caller: 'anyone',
    viaRootProxy: 'any-login',
    handle: async (body, context) => {
      const {
        logins: { mfa },
        address,
      } = context;
      if ('approval' in body) return mfa.approve(body.approval, body, address);
      if ('accessToken' in body) return mfa.challengeSession((await authenticateToken(body, context)).token, address);
      const passed = await mfa.answer(body.ticket, body, address);
      if (passed === undefined) return { isPending: true };
      const { recoveryCodes, recoveryCodesLeft } = passed;
      return { ...(await completeChallenge(context, passed, body)), recoveryCodes, recoveryCodesLeft };
    },
  },
);

/** Issues the credentials or statement for which the second factor was required. */
async function completeChallenge(
  context: EnrolmentCall & Services,
  { user, purpose, address, verifiedAtMs }: PassedChallenge,
  { ticket, device }: z.output<typeof answerBody>,
): Promise<object> {
  const { logins, isReadableByRootProxy } = context;
  if (purpose.kind === 'login') {
    const loggedIn = await logins.afterSecondFactor(user, purpose.request, address);
    const from = { by: purpose.by, client: purpose.client, address };
    return completeLogin(
      context,
      { ...loggedIn, mfaAtMs: verifiedAtMs },
      from,
      isReadableByRootProxy || purpose.isRelayed,
    );
  }
  if (purpose.kind === 'ssh-key') {
    return { accessToken: (await logins.issueForSshKey(user, purpose.key, address, verifiedAtMs)).token.reveal() };
  }
  await logins.mfa.sessions.record(purpose.tokenHash, verifiedAtMs, purpose.notAfterMs);
  if (device === undefined) return {};
  const presented = checkSignature({ ...device, request: ticket }, context);
  if (
    presented.kind === 'problem' ||
    presented.identity.kind !== 'user' ||
    presented.identity.user !== user ||
    loginId(user, presented.issuedAtMs) !== loginId(user, purpose.issuedAtMs)
  ) {
    throw new RegistryRequestError('denied', 'the certificate belongs to another login', 'run: xylem login');
  }
  return { mfaProof: logins.mfa.prove(user, purpose.issuedAtMs, presented.key, verifiedAtMs) };
}
