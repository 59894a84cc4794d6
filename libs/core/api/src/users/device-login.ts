/**
 * The client side of device login, for machines without a browser. It follows RFC 8628: the client shows a link and a
 * short code, and polls a registry until the user has approved the login in the web UI.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import * as z from 'zod';
import { nextBackoffMs } from '@xylem/base';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS } from '../joining/enrolment-exchange.ts';
import type { LoginResponseBody } from '../joining/enrolment-exchange.ts';
import type { LoginExchange, LoginProof } from './login.ts';

export const DEVICE_START_PATH = '/v1/login/device/start';
export const DEVICE_POLL_PATH = '/v1/login/device/poll';
/** HTTP path at which a root proxy looks up, approves or denies a device login for its web UI. */
export const DEVICE_REVIEW_PATH = '/v1/login/device/review';

/** The amount by which the polling interval grows when the registry is overloaded (RFC 8628, section 3.5). */
const SLOW_DOWN_MS = 5_000;
/**
 * Maximum delay between failed polls. Must be shorter than the period in which the registry can repeat a lost response.
 */
const MAX_BACKOFF_MS = 16_000;

const startedSchema = z.object({
  /** The code that the user types, such as `WDJB-MJHT`. */
  userCode: z.string().regex(/^[A-Z]{4}-[A-Z]{4}$/),
  /** The secret with which the client collects the login. */
  deviceCode: z.string().max(128),
  /** Absent if the registry does not know the web UI's address. */
  url: z
    .string()
    .regex(/^https?:\/\/[\x21-\x7e]{1,300}$/)
    .optional(),
  expiresInMs: z.int().positive().max(3_600_000),
  intervalMs: z.int().min(100).max(60_000),
});
const polledSchema = z.union([z.object({ isPending: z.literal(true) }), ENROLMENT_RESPONSE_SCHEMAS.loggedIn]);

export type StartedDeviceLogin = z.output<typeof startedSchema>;

export interface DeviceLoginOptions {
  /** The host name of this machine, which the user sees before approving. */
  readonly machine: string;
  /** The local account and the operating system, which the user also sees. */
  readonly account: string;
  readonly system: string;
  /** If set, only this user can approve the login. */
  readonly user: string | undefined;
  /** Stops waiting for the approval. */
  readonly signal?: AbortSignal;
  /** Shows the link and the code to the user. */
  readonly onStarted: (started: Pick<StartedDeviceLogin, 'userCode' | 'url' | 'expiresInMs'>) => void;
}

/** Returns a login proof that waits for approval in the web UI. */
export function deviceLoginProof({ onStarted, signal, ...device }: DeviceLoginOptions): LoginProof {
  return {
    kind: 'exchange',
    user: device.user,
    async run({ request, send }) {
      const started = await send(DEVICE_START_PATH, { ...device, request }, startedSchema);
      onStarted(started);
      return pollUntilApproved(started, send, signal);
    },
  };
}

async function pollUntilApproved(
  { userCode, deviceCode, expiresInMs, intervalMs }: StartedDeviceLogin,
  send: LoginExchange['send'],
  signal: AbortSignal | undefined,
): Promise<LoginResponseBody> {
  const deadline = performance.now() + expiresInMs;
  for (let [waitMs, backoffMs] = [intervalMs, 0]; ;) {
    await sleep(Math.max(waitMs, backoffMs), undefined, { signal });
    const isLast = performance.now() > deadline;
    try {
      const answer = await send(DEVICE_POLL_PATH, { userCode, deviceCode }, polledSchema);
      signal?.throwIfAborted();
      if (!('isPending' in answer)) return answer;
      backoffMs = 0;
    } catch (error) {
      // Keep polling while a root proxy or registry is down.
      if (!(error instanceof EnrolmentError) || isLast || error.final) throw error;
      if (error.code === 'too-many') waitMs += SLOW_DOWN_MS;
      // RFC 8628, section 3.5, requires a client to poll less often after a connection failure.
      else backoffMs = nextBackoffMs(backoffMs, { minMs: 2 * waitMs, maxMs: MAX_BACKOFF_MS });
    }
    if (isLast) {
      const options = { stage: 'answer', code: 'code-expired', remedy: 'run xylem login again', final: true } as const;
      throw new EnrolmentError('the code has expired', options);
    }
  }
}
