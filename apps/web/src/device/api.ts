import type { FactorChallenge, FactorResult } from '../mfa/api.ts';
import { answerChallenge } from '../mfa/dialog.tsx';
import { fetchSignInMethods, hasSignedOut } from '../session.ts';
import { fetchWithBusyRetry } from '../busy-retry.ts';

/** A machine on which `xylem login` is waiting for approval. */
export interface WaitingDevice {
  /** The host name, local account and operating system, as reported by the machine. */
  readonly machine: string;
  readonly account: string;
  readonly system: string;
  /** The only user who may approve, if the machine named one. */
  readonly user?: string;
  /** The IP address from which the root cluster received the request. */
  readonly address: string;
  /** Whether this browser connects from the same network. */
  readonly isSameNetwork: boolean;
  readonly startedAtMs: number;
}

export interface ApprovedDevice extends FactorResult {
  readonly user: string;
  readonly machine: string;
}

const TIMEOUT_MS = 20_000;
/** Prefix of the sessionStorage key `device:<OAuth state>`, which stores the device code during single sign-on. */
const SIGN_ON_KEY = 'device:';

/**
 * Sends a device approval request. `prefix` selects a root proxy. If a second factor is required, resolves with the
 * challenge in `mfa` instead of rejecting.
 */
async function post<Answer>(body: object, prefix = ''): Promise<Answer & { readonly mfa?: FactorChallenge }> {
  const options = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(TIMEOUT_MS) };
  const query = hasSignedOut() ? '?reauthenticate' : '';
  const response = await fetchWithBusyRetry(`${prefix}/api/device${query}`, options).catch(() => {
    throw new Error('Cannot reach the root proxy. Check your network, then try again.');
  });
  const answer = (await response.json().catch(() => ({}))) as Answer & {
    readonly error?: string;
    readonly mfa?: FactorChallenge;
  };
  if (response.ok || answer.mfa !== undefined) return answer;
  throw new Error(answer.error ?? `The root proxy answered with status ${response.status}.`);
}

export function describeDevice(code: string): Promise<WaitingDevice> {
  return post({ code, action: 'describe' });
}

export async function denyDevice(code: string): Promise<void> {
  await post({ code, action: 'deny' });
}

/** Signs in on behalf of the device, prompting for a second factor if one is required. */
export async function approveDevice(code: string, proof: object, prefix = ''): Promise<ApprovedDevice> {
  let answer = await post<ApprovedDevice>({ code, action: 'approve', proof }, prefix);
  if (answer.mfa !== undefined) {
    await answerChallenge(answer.mfa, async (mfa) => {
      answer = await post<ApprovedDevice>({ code, action: 'approve', proof: { mfa } });
      return answer;
    });
  }
  return answer;
}

export async function approveDeviceWithPasskey(code: string): Promise<ApprovedDevice> {
  const [{ startAuthentication }, { passkey }] = await Promise.all([
    import('@simplewebauthn/browser'),
    fetchSignInMethods(),
  ]);
  if (passkey === undefined) throw new Error('Passkeys are not available at this address.');
  const optionsJSON = { ...passkey, userVerification: 'required' as const };
  const response = await startAuthentication({ optionsJSON }).catch((error: unknown) => {
    const isCancelled = error instanceof Error && error.name === 'NotAllowedError';
    throw isCancelled ? new Error('No passkey was used. Try again, or approve another way.') : error;
  });
  return approveDevice(code, { passkey: response });
}

/** Redirects to the OpenID provider. `finishDeviceSignOn` completes the approval when the browser returns. */
export async function startDeviceSignOn(code: string): Promise<void> {
  const { address } = await post<{ readonly address: string }>({ code, action: 'start-sign-on' });
  sessionStorage.setItem(`${SIGN_ON_KEY}${new URL(address).searchParams.get('state')}`, code);
  location.assign(address);
}

/** Completes an approval if the provider has just redirected the browser back. Otherwise, returns undefined. */
export function finishDeviceSignOn(): Promise<ApprovedDevice> | undefined {
  const state = new URLSearchParams(location.search).get('state') ?? '';
  const code = sessionStorage.getItem(`${SIGN_ON_KEY}${state}`);
  if (code === null) return undefined;
  sessionStorage.removeItem(`${SIGN_ON_KEY}${state}`);
  const returned = location.href;
  history.replaceState(undefined, '', '/device');
  // The state begins with the name of the root proxy that started the sign-on.
  return approveDevice(code, { returned }, `/at/${encodeURIComponent(state.split('.')[0] ?? '')}`);
}
