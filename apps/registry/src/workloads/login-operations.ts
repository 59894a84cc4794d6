/** The routes at which workloads log in and join. See "Workloads" in docs/reference/protocol.md. */
import { isName, isUserName } from '@xylem/base';
import { verifySignedRequest } from '@xylem/pki';
import {
  API_KEY_LOGIN_PATH,
  MAX_WORKLOAD_TOKEN_LENGTH,
  WORKLOAD_JOIN_PATH,
  WORKLOAD_LOGIN_PATH,
} from '@xylem/api/workloads';
import * as z from 'zod';
import { WorkloadLoginService } from '../login/workload-logins.ts';
import type { WorkloadLoginDeps } from '../login/workload-logins.ts';
import { buildEnrolmentResponse, parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { completeLogin } from '../login/operations.ts';
import type { LoginRouteDeps } from '../login/operations.ts';

/** Allows for fetching the issuer's keys, and is shorter than the client's timeout. */
const DEADLINE_MS = 10_000;

const request = z.string().min(1).max(2_000);
const client = z.string().max(64).default('');
const idTokenBody = z.strictObject({
  idToken: z.string().min(1).max(MAX_WORKLOAD_TOKEN_LENGTH),
  request,
  previous: z.strictObject({ certificate: z.string().max(4_000), signature: z.base64().max(100) }).optional(),
});
const loginBody = idTokenBody.extend({ client, account: z.string().refine(isUserName).optional() });
const joinBody = idTokenBody.extend({ leaf: z.string().refine(isName).optional(), name: z.string().refine(isName) });
const apiKeyBody = z.strictObject({ key: z.string().max(128), request, client });

const LOGIN_SHAPE = 'send {"idToken", "request"}, optionally with "account", "client" and "previous"';
const JOIN_SHAPE = 'send {"idToken", "request", "name"}, optionally with "leaf" and "previous"';
const API_KEY_SHAPE = 'send {"key", "request"}, optionally with "client"';

export function workloadRoutes(deps: WorkloadLoginDeps & LoginRouteDeps): readonly EnrolmentRoute[] {
  const workloads = new WorkloadLoginService(deps);
  const readProof = (path: string, { previous, ...proof }: z.output<typeof idTokenBody>) => {
    const presented =
      previous && verifySignedRequest(path, { ...previous, request: proof.request }, deps.trust(), deps.domain);
    return { ...proof, previousKey: presented?.kind === 'verified' ? presented.key : undefined };
  };
  const common = { method: 'POST', timeoutMs: DEADLINE_MS } as const;
  // Logins are recorded as relayed, because only other logins may approve a passkey.
  const isRelayed = true;
  return [
    {
      ...common,
      path: WORKLOAD_LOGIN_PATH,
      handle: async ({ body, address }) => {
        const input = parseBody(loginBody, body, LOGIN_SHAPE);
        const login = await workloads.logIn({ ...readProof(WORKLOAD_LOGIN_PATH, input), address }, input.account);
        return completeLogin(deps, login, { by: 'ID token', address, client: input.client }, isRelayed);
      },
    },
    {
      ...common,
      path: API_KEY_LOGIN_PATH,
      handle: async ({ body, address }) => {
        const input = parseBody(apiKeyBody, body, API_KEY_SHAPE);
        const login = await workloads.logInWithApiKey(input.key, { request: input.request, address });
        return completeLogin(deps, login, { by: 'API key', address, client: input.client }, isRelayed);
      },
    },
    {
      ...common,
      path: WORKLOAD_JOIN_PATH,
      handle: async ({ body, address }) => {
        const input = parseBody(joinBody, body, JOIN_SHAPE);
        const proof = { ...readProof(WORKLOAD_JOIN_PATH, input), address };
        return buildEnrolmentResponse(await workloads.join(proof, input.leaf, input.name), deps.domain);
      },
    },
  ];
}
