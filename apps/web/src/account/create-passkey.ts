import { startRegistration } from '@simplewebauthn/browser';
import { deviceName } from '../device-name.ts';

export interface RegistrationChallenge {
  readonly challenge: string;
  readonly rpId: string;
}

/** COSE identifiers of Ed25519, P-256 and RSA. */
const ALGORITHMS = [-8, -7, -257].map((alg) => ({ type: 'public-key' as const, alg }));

/** Has the browser create a passkey, and returns it in the form that the registry expects. */
export async function createPasskey(
  user: string,
  { challenge, rpId }: RegistrationChallenge,
  existing: readonly { readonly id: string }[] = [],
): Promise<{ readonly name: string; readonly response: object }> {
  const id = btoa(user).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
  const response = await startRegistration({
    optionsJSON: {
      challenge,
      rp: { id: rpId, name: 'Xylem' },
      user: { id, name: user, displayName: user },
      pubKeyCredParams: ALGORITHMS,
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
      excludeCredentials: existing.map((each) => ({ id: each.id, type: 'public-key' })),
    },
  }).catch((error: unknown) => {
    throw error instanceof Error && error.name === 'NotAllowedError'
      ? new Error(
          'No passkey was created. Either you cancelled, or the browser refused, as it does after a certificate warning.',
        )
      : error;
  });
  return { name: deviceName(), response };
}
