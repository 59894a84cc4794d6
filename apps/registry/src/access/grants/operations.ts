import { SEALING_PATH } from '@xylem/api';
import { parseTarget } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { requireLogin, verifySignature } from '@xylem/operations/proofs';
import type { ProofServices } from '@xylem/operations/proofs';
import { readTarget, signedBody } from '@xylem/operations/request-body';
import { RegistryService } from '@xylem/wire/registry';
import * as z from 'zod';
import type { AccessServices } from '../services.ts';

type Services = ProofServices & Pick<AccessServices, 'activePolicy' | 'grants' | 'settings'>;

/** Operations that provide the signed statements and policy decisions needed to authorize dials. */
export const GRANT_OPERATIONS: readonly Operation<Services>[] = [
  operation(RegistryService.getLeafPolicy, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName }) => grants.leafPolicy(request, callerName),
  }),
  operation(RegistryService.getLeafPolicies, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName }) => grants.leafPolicies(request, callerName),
  }),
  operation(RegistryService.getRevocationList, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (_request, { grants, callerName }) => grants.revocationList(callerName),
  }),
  operation(RegistryService.getSession, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName, settings }) => {
      // A session would let a root proxy sign dials on a user's behalf.
      if (settings.grants?.requireSigned !== true) return grants.session(request, callerName);
      const message = 'grants.requireSigned allows only dials that the xylem client signs';
      throw new RegistryRequestError('denied', message, 'use xylem connect, forward or proxy');
    },
  }),
  // Tells a CLI of 0.8 whether it may accept an unsealed connection to a target.
  enrolmentOperation(
    { path: SEALING_PATH, body: signedBody(z.string().max(300)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: (body, context) => requireLogin(verifySignature(body, context), context),
      handle: ({ request }, { activePolicy }, { user }) => ({
        rule: activePolicy.decisions.sealRuleFor({ ...readTarget(parseTarget(request)), user }) ?? '',
      }),
    },
  ),
];
