import type { FactorResult } from '../mfa/api.ts';
import { answerChallenge } from '../mfa/dialog.tsx';
import { hasSignedOut, postWithoutSession } from '../session.ts';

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

/** Prefix of the sessionStorage key `device:<OAuth state>`, which stores the device code during single sign-on. */
const SIGN_ON_KEY = 'device:';

/** Sends a device approval request. `prefix` selects a root proxy. */
function post<Answer>(body: object, prefix = '') {
  return postWithoutSession<Answer>(`${prefix}/api/device${hasSignedOut() ? '?reauthenticate' : ''}`, body);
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
