/** The client side of logging in as a service account. See "Workloads" in docs/reference/protocol.md. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Secret, TlsMaterial } from '@xylem/pki';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS } from '../joining/enrolment-exchange.ts';
import { signRequest } from '@xylem/pki';
import type { LoginProof } from '../users/login.ts';
import { IdTokenError } from './id-token-source.ts';
import type { IdTokenSource } from './id-token-source.ts';

export const WORKLOAD_LOGIN_PATH = '/v1/workload/login';
export const API_KEY_LOGIN_PATH = '/v1/login/api-key';
/** Matches an API key, and captures its public ID and its secret. */
export const API_KEY_FORMAT = /^xylem-key\.([0-9a-f]{12})\.([\w-]{43})$/;

/** The delays before each retry. An unattended job should survive a registry restart. */
const RETRY_DELAYS_MS = [500, 1_500, 4_000];

/**
 * Returns a login proof that presents an ID token.
 *
 * @param account The service account to log in as. It is needed only if the token matches rules for several.
 */
export function idTokenLoginProof(idToken: IdTokenSource, account: string | undefined, client: string): LoginProof {
  return {
    kind: 'exchange',
    user: account,
    run: ({ request, previous, send }) =>
      retryTemporaryFailures(async () => {
        const proof = {
          idToken: (await idToken()).reveal(),
          ...provePreviousKey(WORKLOAD_LOGIN_PATH, previous, request),
        };
        return send(WORKLOAD_LOGIN_PATH, { ...proof, account, client, request }, ENROLMENT_RESPONSE_SCHEMAS.loggedIn);
      }),
  };
}

/** Returns a login proof that presents a service account's API key. */
export function apiKeyLoginProof(key: Secret<string>, client: string): LoginProof {
  return {
    kind: 'exchange',
    user: undefined,
    run: ({ request, send }) =>
      retryTemporaryFailures(() =>
        send(API_KEY_LOGIN_PATH, { key: key.reveal(), client, request }, ENROLMENT_RESPONSE_SCHEMAS.loggedIn),
      ),
  };
}

/** Proves that the client holds its previous key. Only the holder of that key may present the same ID token again. */
export function provePreviousKey(path: string, previous: TlsMaterial | undefined, request: string): object {
  if (previous === undefined) return {};
  const { certificate, signature } = signRequest(path, previous, request);
  return { previous: { certificate, signature } };
}

async function retryTemporaryFailures<Result>(attempt: () => Promise<Result>): Promise<Result> {
  for (const delayMs of RETRY_DELAYS_MS) {
    try {
      return await attempt();
    } catch (error) {
      const isTemporary =
        error instanceof IdTokenError ? error.isTemporary : error instanceof EnrolmentError && !error.final;
      if (!isTemporary) throw error;
    }
    await sleep(delayMs * (0.5 + Math.random()));
  }
  return attempt();
}
