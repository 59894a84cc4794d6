import { buildEnrolmentResponse } from '../../certificates/identities/enrolment-response.ts';
import type { LoginRecord } from './login-records.ts';
import type { LoginService, UserLoginResult } from './logins.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';

const MS_PER_SECOND = 1_000;

/** Records a login and builds its response. */
export async function completeLogin(
  { logins, domain }: { readonly logins: LoginService; readonly domain: string },
  { user, enrolled, accessToken, isFromWeb = false, mfaAtMs, authenticatedAtMs }: UserLoginResult,
  from: Pick<LoginRecord, 'by' | 'address' | 'client'>,
  isReadableByRootProxy: boolean,
): Promise<object> {
  const { notAfterMs } = accessToken;
  // Round to seconds as the access token does, so that the token can be matched to this login record.
  const issuedAtMs = Math.floor(enrolled.certificate.issuedAtMs / MS_PER_SECOND) * MS_PER_SECOND;
  const { certificate, trustGeneration: trust } = enrolled;
  const approver = isReadableByRootProxy || isFromWeb ? {} : { approverKey: certificate.keyFingerprint };
  const times = { notAfterMs, issuedAtMs, authenticatedAtMs };
  await logins.loginStore.add(user, { ...from, ...approver, ...times, root: certificate.root, trust });
  // If the OpenID provider reports a second factor but no `auth_time`, the verification time is recorded as 0.
  if (mfaAtMs !== undefined)
    await logins.mfa.sessions.record(hashSecret(accessToken.token.reveal()), mfaAtMs, notAfterMs);
  return {
    ...buildEnrolmentResponse(enrolled, domain),
    ...(mfaAtMs !== undefined &&
      mfaAtMs > 0 && { mfaProof: logins.mfa.prove(user, issuedAtMs, certificate.keyFingerprint, mfaAtMs) }),
    accessToken: accessToken.token.reveal(),
    accessTokenNotAfterMs: notAfterMs,
  };
}
