/** Lets the user log in or verify a second factor in the web UI, on behalf of the background client. */
import { EnrolmentError, answerMfaChallenge, deviceLoginProof, startMfaChallenge } from '@xylem/api';
import type { MfaPrompt } from '@xylem/api';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { commandFor } from '@xylem/client/profiles/profiles';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { awaitApproval } from '@xylem/client/access/second-factor';
import { describeThisDevice } from '../../shared/login/this-device.ts';
import type { PromptOffer } from './pending-prompt.ts';
import { readStoredLogin, renewLogin } from '../../shared/login/stored-login.ts';

type Offer = (offer: PromptOffer) => void;

/** Renews the login with a device code, which only the same user can approve. Does nothing after a logout. */
export async function logInFromBrowser(
  config: ClientConfig,
  offer: Offer,
  signal: AbortSignal,
  warn: (problem: string) => void,
): Promise<void> {
  const { user } = readStoredLogin(config.identityDir) ?? {};
  if (user === undefined) return;
  const proof = deviceLoginProof({
    ...describeThisDevice(),
    user,
    signal,
    onStarted: ({ url = `https://${config.root[0]}/device`, userCode }) => offer({ url, code: userCode }),
  });
  await renewLogin(config, proof, warn);
}

export async function verifyFromBrowser(directory: string, offer: Offer, signal: AbortSignal): Promise<void> {
  try {
    const challenge = await startMfaChallenge(directory, proxyTo);
    const url = challenge.approvalUrl ?? challenge.passkey?.url;
    if (url === undefined) return;
    offer({ url });
    const prompt: MfaPrompt = (_, send) => awaitApproval(send, signal, false);
    await answerMfaChallenge(directory, challenge, prompt, proxyTo);
  } catch (error) {
    const code = error instanceof EnrolmentError ? error.code : undefined;
    if (code === 'mfa-reauthenticate') offer({ command: commandFor(directory, 'login --oidc --reauthenticate') });
    else if (code === 'mfa-missing') offer({ command: commandFor(directory, 'mfa add') });
    else throw error;
  }
}
