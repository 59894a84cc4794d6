import {
  API_KEY_LOGIN_PATH,
  MAX_WORKLOAD_TOKEN_LENGTH,
  WORKLOAD_JOIN_PATH,
  WORKLOAD_LOGIN_PATH,
} from '@xylem/api/workloads';
import { isUserName } from '@xylem/base';
import { enrolmentOperation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { checkSignature } from '@xylem/operations/proofs';
import type { ProofServices } from '@xylem/operations/proofs';
import {
  ID_TOKEN_LIMITS,
  certificateRequestField,
  clientField,
  deviceField,
  nameField,
} from '@xylem/operations/request-body';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import { buildEnrolmentResponse } from '../../certificates/identities/enrolment-response.ts';
import { completeLogin } from '../login/complete-login.ts';

type Services = ProofServices & Pick<AccountServices, 'domain' | 'logins' | 'workloadLogins'>;

const idTokenBody = z.strictObject({
  idToken: z.string().min(1).max(MAX_WORKLOAD_TOKEN_LENGTH),
  request: certificateRequestField,
  previous: deviceField.optional(),
});
const loginBody = idTokenBody.extend({ client: clientField, account: z.string().refine(isUserName).optional() });
const joinBody = idTokenBody.extend({ leaf: nameField.optional(), name: nameField });
const apiKeyBody = z.strictObject({ key: z.string().max(128), request: certificateRequestField, client: clientField });
/** Workload logins are recorded as if a root proxy had relayed them, which prevents them from approving a passkey. */
const AS_RELAYED = true;

/** How workloads log in and join. See "Workloads" in docs/reference/protocol.md. */
export const WORKLOAD_LOGIN_OPERATIONS: readonly Operation<Services>[] = [
  enrolmentOperation(
    { path: WORKLOAD_LOGIN_PATH, body: loginBody, ...ID_TOKEN_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: async (body, context) => {
        const login = await context.workloadLogins.logIn(readProof(body, context), body.account);
        return completeLogin(
          context,
          login,
          { by: 'ID token', address: context.address, client: body.client },
          AS_RELAYED,
        );
      },
    },
  ),
  enrolmentOperation(
    { path: API_KEY_LOGIN_PATH, body: apiKeyBody, timeoutMs: ID_TOKEN_LIMITS.timeoutMs },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: async ({ key, request, client }, context) => {
        const { workloadLogins, address } = context;
        const login = await workloadLogins.logInWithApiKey(key, { request, address });
        return completeLogin(context, login, { by: 'API key', address, client }, AS_RELAYED);
      },
    },
  ),
  enrolmentOperation(
    { path: WORKLOAD_JOIN_PATH, body: joinBody, ...ID_TOKEN_LIMITS },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: async (body, context) =>
        buildEnrolmentResponse(
          await context.workloadLogins.join(readProof(body, context), body.leaf, body.name),
          context.domain,
        ),
    },
  ),
];

function readProof({ previous, idToken, request }: z.output<typeof idTokenBody>, context: EnrolmentCall & Services) {
  const presented = previous && checkSignature({ ...previous, request }, context);
  return {
    idToken,
    request,
    address: context.address,
    previous: presented?.kind === 'verified' ? presented : undefined,
  };
}
