import type { IncomingMessage, ServerResponse } from 'node:http';
import { SIGN_ON_CALLBACK_PATH } from '@xylem/api';
import * as z from 'zod';
import { signOnCookie } from '../../auth/cookies.ts';
import { SecondFactorChallengeError } from '../../auth/sign-in.ts';
import type { SignInClient, SignInFailure, SignInSuccess, WebSignIn } from '../../auth/sign-in.ts';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { extractHost } from '@xylem/proxy/net/clients';
import { readJsonBody, sendJsonResponse, sendResponse } from '@xylem/proxy/http/respond';

const proofSchema = z.union([
  z.strictObject({ user: z.string().min(1).max(256), password: z.string().min(1).max(1_024) }),
  z.strictObject({ mfa: z.looseObject({}) }),
  z.strictObject({ returned: z.url() }),
  z.strictObject({ passkey: z.looseObject({}) }),
]);
const code = z.string().max(64);
const bodySchema = z.discriminatedUnion('action', [
  z.strictObject({ code, action: z.enum(['describe', 'deny', 'start-sign-on']) }),
  z.strictObject({ code, action: z.literal('approve'), proof: proofSchema }),
]);
const deviceSchema = z.looseObject({ request: z.string(), machine: z.string() });

/**
 * Serves the page at which a user approves `xylem login` on another machine. The user signs in with that machine's
 * certificate request, so the resulting login belongs to the machine, and the browser gets no session.
 */
export async function serveDeviceApproval(
  signIn: WebSignIn,
  request: IncomingMessage,
  response: ServerResponse,
  source: string,
): Promise<void> {
  const body = bodySchema.safeParse(await readJsonBody(request)).data;
  if (body === undefined) throw new HttpStatusError(400, 'Invalid request. Check the code, then try again.');
  const address = extractHost(source);
  const review = (decision: object): Promise<object> =>
    signIn.reviewDeviceLogin({ userCode: body.code, ...decision }, address);
  if (body.action === 'deny') return sendJsonResponse(response, await review({ deny: true }));
  const { request: certificateRequest, ...device } = deviceSchema.parse(await review({}));
  const { value: browser, header } = signOnCookie(request.headers);
  if (body.action === 'describe') return sendJsonResponse(response, device);
  if (body.action !== 'approve') {
    const redirect = `${request.headers.origin}${SIGN_ON_CALLBACK_PATH}`;
    const reauthenticate = request.url?.endsWith('?reauthenticate') === true;
    const url = await signIn.startSignOn(redirect, browser, source, reauthenticate, certificateRequest);
    return sendJsonResponse(response, { address: url }, { 'Set-Cookie': header });
  }
  try {
    const client = { address, client: device.machine, request: certificateRequest };
    const outcome = await authenticate(signIn, body.proof, client, browser);
    if (outcome.kind === 'refused') throw new HttpStatusError(outcome.status, outcome.explanation ?? outcome.detail);
    const { certificate, token: accessToken, recoveryCodes } = outcome;
    const approved = await review({ approve: { certificate, accessToken } });
    sendJsonResponse(response, { ...approved, machine: device.machine, recoveryCodes });
  } catch (error) {
    if (!(error instanceof SecondFactorChallengeError)) throw error;
    const challenge = JSON.stringify({ code: 'mfa-required', error: error.message, mfa: error.challenge });
    sendResponse(response, 401, challenge, { 'Content-Type': 'application/json' });
  }
}

function authenticate(
  signIn: WebSignIn,
  proof: z.output<typeof proofSchema>,
  client: SignInClient,
  browser: string,
): Promise<SignInSuccess | SignInFailure> {
  if ('mfa' in proof) return signIn.withSecondFactor(proof.mfa, client.address);
  if ('passkey' in proof) return signIn.withPasskey(proof.passkey, client);
  if ('returned' in proof) return signIn.finishSignOn(new URL(proof.returned), browser, client);
  return signIn.withPassword(proof.user, proof.password, client);
}
