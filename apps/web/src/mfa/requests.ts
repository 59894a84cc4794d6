import { fetchSignInMethods, postWithoutSession } from '../session.ts';
import type { PasskeyPrompt } from './api.ts';

/**
 * Sends a second-factor request. It needs no session, because the ticket or passkey in the request authenticates it.
 */
export function postMfaRequest<Answer>(request: object): Promise<Answer> {
  return postWithoutSession<Answer>('/api/mfa', request);
}

/** Has the user choose a passkey with which to sign in. */
export async function proveByPasskey(): Promise<{ readonly passkey: object }> {
  // Fetch a new challenge, because the challenge loaded with the screen may have expired.
  const { passkey } = await fetchSignInMethods();
  if (passkey === undefined) throw new Error('Passkeys are not available at this address.');
  return { passkey: await signWithPasskey({ ...passkey, credentials: [] }) };
}

export async function signWithPasskey({ challenge, rpId, credentials }: PasskeyPrompt): Promise<object> {
  const { startAuthentication } = await import('@simplewebauthn/browser');
  const allowCredentials = credentials.map((id) => ({ id, type: 'public-key' as const }));
  return startAuthentication({
    optionsJSON: { challenge, rpId, allowCredentials, userVerification: 'required' },
  }).catch((error: unknown) => {
    throw error instanceof Error && error.name === 'NotAllowedError'
      ? new Error('No passkey was used. Try again.')
      : error;
  });
}
