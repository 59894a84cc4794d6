import { CA_HANDOVERS_PATH, JOIN_PATH, RENEW_PATH, isFleetSecret } from '@xylem/api';
import { parseHostPort } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { nameField, parseBody } from '@xylem/operations/request-body';
import { findTrustedIntermediate, verifySignedRequest } from '@xylem/pki';
import type { PresentedCertificate, SignedRequest } from '@xylem/pki';
import { RenewalService } from '@xylem/wire';
import * as z from 'zod';
import type { MachineServices } from '../services.ts';
import { buildEnrolmentResponse } from '../../certificates/identities/enrolment-response.ts';
import { buildHandoverChain, isCompromised } from '../../certificates/ca/retired-roots.ts';
import { fleetJoinBody, joinFleet } from '../fleet/join-operations.ts';
import { redeemJoinToken } from './redeem-token.ts';

type Services = Pick<MachineServices, 'caService' | 'domain' | 'fleet' | 'rotation' | 'settings'>;

const MAX_REQUEST_TEXT = 6_000;
/** Fits a base64-encoded DER ECDSA P-256 signature. */
const MAX_SIGNATURE_TEXT = 100;
const SECRET = /^[A-Za-z0-9_-]{43}$/;

const certificateRequest = z.string().min(1).max(MAX_REQUEST_TEXT);

const signature = z.base64().min(1).max(MAX_SIGNATURE_TEXT);

const joinBody = z
  .strictObject({
    secret: z.string().regex(SECRET),
    role: z.enum(['agent', 'proxy']),
    leaf: nameField.optional(),
    name: nameField,
    request: certificateRequest,
    /** The machine's current certificate, and a signature over `request` made with that certificate's key. */
    holder: z.strictObject({ certificate: z.string().min(1).max(MAX_REQUEST_TEXT), signature }).optional(),
  })
  .refine(({ role, leaf }) => role === 'agent' || leaf === undefined);

const renewBody = z.strictObject({
  generation: z.int().nonnegative(),
  certificate: z.string().min(1).max(MAX_REQUEST_TEXT),
  request: certificateRequest,
  signature,
});

/** Joining with a token, and renewal. See "Enrolment" in docs/reference/protocol.md. */
export const JOIN_OPERATIONS: readonly Operation<Services>[] = [
  enrolmentOperation(
    { path: JOIN_PATH, body: joinBody },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: async ({ holder, ...body }, context) => {
        // An agent that has lost its name joins again here, with whatever token it has.
        if (isFleetSecret(body.secret)) return joinFleet(parseBody(fleetJoinBody, body), context);
        const { caService, address, origin, domain, settings } = context;
        const proof = holder && { ...holder, request: body.request };
        const held = proof && verifySignedRequest(JOIN_PATH, proof, caService.keyring.issuer.ca, domain);
        const heldKey = held?.kind === 'problem' ? undefined : held?.key;
        const joined = buildEnrolmentResponse(
          await redeemJoinToken(caService, { ...body, leaf: body.leaf, heldKey }, address, origin),
          domain,
        );
        return body.role === 'proxy' ? { ...joined, registryPort: parseHostPort(settings.listen)?.port ?? 0 } : joined;
      },
    },
  ),
  enrolmentOperation(
    { path: RENEW_PATH, body: z.unknown() },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: (body, context) => context.caService.enrolments.renewals.run(() => renew(body, context)),
    },
  ),
  enrolmentOperation(
    { method: 'GET', path: CA_HANDOVERS_PATH, body: z.undefined() },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: (_body, { caService, rotation }) =>
        buildHandoverChain(caService.keyring.trust, rotation.retiredRoots.mirrored, Date.now()),
    },
  ),
  // Agents renew through their tunnels. The request is signed, so the root proxy cannot alter it.
  operation(RenewalService.renew, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: async ({ body, address }, { relay, peer }) => {
      const from = address === '' ? (parseHostPort(peer.address)?.host ?? '') : address;
      const { status, retryAfter, text } = await relay.forward(RENEW_PATH, body, from, false);
      return { status, body: text, retryAfterS: retryAfter ?? 0 };
    },
  }),
];

async function renew(body: unknown, context: EnrolmentCall & Services): Promise<object> {
  const { caService, domain, address } = context;
  const { enrolments, keyring } = caService;
  const input = parseBody(renewBody, body);
  const intermediate = findTrustedIntermediate(input.certificate, keyring.issuer.ca);
  const verified = verifySignedRequest(RENEW_PATH, input, intermediate ?? keyring.issuer.ca, domain, true);
  const presented =
    verified.kind === 'problem' ? ((await verifyWithRetiredRoot(input, context)) ?? verified) : verified;
  if (presented.kind === 'problem')
    throw new RegistryRequestError('certificate-refused', presented.detail, 'join again with a new token');
  const certificate = { ...presented, isFormat1: intermediate !== undefined };
  return buildEnrolmentResponse(await enrolments.renew(certificate, input.generation, input.request, address), domain);
}

/** Returns the request's certificate if a retired root signed it. Only renewals may accept such a certificate. */
async function verifyWithRetiredRoot(
  request: SignedRequest,
  { rotation: { retiredRoots }, domain }: EnrolmentCall & Services,
): Promise<(PresentedCertificate & { readonly isFromRetiredRoot: true }) | undefined> {
  for (const { fingerprint, pem } of retiredRoots.mirrored) {
    const presented = verifySignedRequest(RENEW_PATH, request, pem, domain, true);
    if (presented.kind === 'problem') continue;
    // Read from the store, because the mirror may not yet show that the root was declared compromised.
    const { record } = await retiredRoots.read(fingerprint);
    if (record === undefined) return undefined;
    if (!isCompromised(record)) return { ...presented, isFromRetiredRoot: true };
    const detail = 'the certificate is from a root CA whose key was declared compromised';
    throw new RegistryRequestError('revoked', detail, 'join again with a new token');
  }
  return undefined;
}
