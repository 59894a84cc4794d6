/** The route at which second factors are presented. See "Second factors" in docs/reference/protocol.md. */
import type { AuthenticationResponseJSON } from '@simplewebauthn/server';
import { loginId, verifySignedRequest } from '@xylem/pki';
import { MFA_PATH } from '@xylem/api';
import * as z from 'zod';
import { RegistryRequestError } from '../errors.ts';
import type { PassedChallenge } from './mfa.ts';
import { parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { completeLogin, verifyAccessToken } from '../login/operations.ts';
import type { LoginRouteDeps } from '../login/operations.ts';
import type { RouteRequest } from '../api/request-handler.ts';

/** Checks only the basic structure of a passkey response. The WebAuthn library validates the rest. */
const passkey = z
  .custom<AuthenticationResponseJSON>(
    (value) => typeof value === 'object' && value !== null && 'id' in value && 'response' in value,
  )
  .optional();
const answerBody = z.strictObject({
  ticket: z.string().min(1).max(128),
  code: z.string().max(128).optional(),
  passkey,
  /**
   * The login's certificate and a signature over the ticket. The resulting statement is bound to this certificate's
   * key.
   */
  device: z.strictObject({ certificate: z.string().max(4_000), signature: z.base64().max(100) }).optional(),
});
const mfaBody = z.union([
  z.strictObject({ accessToken: z.string().min(1).max(4_096) }),
  z.strictObject({ approval: z.string().regex(/^[\w-]{0,64}$/), passkey }),
  answerBody,
]);
const MFA_SHAPE = 'send {"accessToken"}, {"ticket"} with an optional "code" or "passkey", or {"approval"}';

export function mfaRoute(deps: LoginRouteDeps): EnrolmentRoute {
  const { mfa } = deps.logins;
  return {
    method: 'POST',
    path: MFA_PATH,
    handle: async ({ body, address, isRelayed = false }: RouteRequest) => {
      const input = parseBody(mfaBody, body, MFA_SHAPE);
      if ('approval' in input) return mfa.approve(input.approval, input.passkey, address);
      if ('accessToken' in input) {
        const token = await verifyAccessToken(deps, input.accessToken);
        return mfa.challengeSession({ ...token, text: input.accessToken }, address);
      }
      const passed = await mfa.answer(input.ticket, input, address);
      if (passed === undefined) return { isPending: true };
      const { recoveryCodes, recoveryCodesLeft } = passed;
      return { ...(await completeChallenge(deps, passed, input, isRelayed)), recoveryCodes, recoveryCodesLeft };
    },
  };
}

/** Issues the credentials or statement for which the second factor was required. */
async function completeChallenge(
  deps: LoginRouteDeps,
  { user, purpose, address, verifiedAtMs }: PassedChallenge,
  { ticket, device }: z.output<typeof answerBody>,
  isRelayed: boolean,
): Promise<object> {
  const { logins, trust, domain } = deps;
  if (purpose.kind === 'login') {
    const loggedIn = await logins.afterSecondFactor(user, purpose.request, address);
    const from = { by: purpose.by, client: purpose.client, address };
    return completeLogin(deps, { ...loggedIn, mfaAtMs: verifiedAtMs }, from, isRelayed || purpose.isRelayed);
  }
  if (purpose.kind === 'ssh-key') {
    return { accessToken: (await logins.issueForSshKey(user, purpose.key, address, verifiedAtMs)).token.reveal() };
  }
  await logins.mfa.sessions.record(purpose.tokenHash, verifiedAtMs, purpose.notAfterMs);
  if (device === undefined) return {};
  const presented = verifySignedRequest(MFA_PATH, { ...device, request: ticket }, trust(), domain);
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
