import * as z from 'zod';
import { RENEW_PATH, isFleetSecret } from '@xylem/api';
import { findTrustedIntermediate, verifySignedRequest } from '@xylem/pki';
import { isName, upgradeRequiredMessage } from '@xylem/base';
import type { EnrolmentResult } from '../ca/enrolments.ts';
import type { CaService } from '../ca/ca-service.ts';
import type { JoinOrigin } from '../ca/token-sources.ts';
import { RegistryRequestError } from '../errors.ts';

/** An HTTP route of the enrolment API. */
export interface EnrolmentRoute {
  readonly method: 'GET' | 'POST';
  /** The request path, such as `/v1/join`. */
  readonly path: string;
  /** Overrides the default deadline, for a route that also waits for a service other than the store. */
  readonly timeoutMs?: number;
  /**
   * Resolves with the JSON body of a 200 response. Rejects with a RegistryRequestError, a RegistryRequestError or a
   * StoreDownError. Any other error is internal, and is hidden from the client.
   *
   * @param request `body` is the parsed JSON of a POST, and `address` is the client IP address.
   */
  readonly handle: (request: {
    readonly address: string;
    readonly origin?: JoinOrigin | undefined;
    readonly body: unknown;
  }) => Promise<object>;
}

const MAX_REQUEST_TEXT = 6_000;
/** Fits a base64-encoded DER ECDSA P-256 signature. */
const MAX_SIGNATURE_TEXT = 100;
const SECRET = /^[A-Za-z0-9_-]{43}$/;

const name = z.string().refine(isName);
const certificateRequest = z.string().min(1).max(MAX_REQUEST_TEXT);

const joinBody = z
  .strictObject({
    secret: z.string().regex(SECRET),
    role: z.enum(['agent', 'proxy']),
    leaf: name.optional(),
    name,
    request: certificateRequest,
  })
  .refine(({ role, leaf }) => role === 'agent' || leaf === undefined);

const renewBody = z.strictObject({
  generation: z.int().nonnegative(),
  certificate: z.string().min(1).max(MAX_REQUEST_TEXT),
  request: certificateRequest,
  signature: z.base64().min(1).max(MAX_SIGNATURE_TEXT),
});

/** Release 0.1 authenticated renewals by a TLS client certificate. */
const format1RenewBody = z.strictObject({ generation: z.int(), request: certificateRequest });

const JOIN_SHAPE =
  'send {"secret", "role": "agent" | "proxy", "leaf" (agents), "name", "request"} with no other fields';
const RENEW_SHAPE = 'send {"generation", "certificate", "request", "signature"} with no other fields';

export interface EnrolmentRouteDeps {
  readonly domain: string;
  readonly caService: CaService;
  /** The gRPC port that root proxies connect to after joining. */
  readonly port: number;
  /** Handles the fleet tokens that older clients send to the join route. */
  readonly fleetRoute: EnrolmentRoute;
}

/** Returns the join and renewal routes. See "Enrolment" in docs/reference/protocol.md. */
export function enrolmentRoutes({
  domain,
  caService,
  port,
  fleetRoute,
}: EnrolmentRouteDeps): readonly EnrolmentRoute[] {
  const { enrolments, keyring } = caService;
  return [
    {
      method: 'POST',
      path: '/v1/join',
      handle: async ({ body, address, origin }) => {
        const input = parseBody(joinBody, body, JOIN_SHAPE);
        if (isFleetSecret(input.secret)) return fleetRoute.handle({ body, address, origin });
        const joined = buildEnrolmentResponse(
          await enrolments.join({ ...input, leaf: input.leaf }, address, origin),
          domain,
        );
        return input.role === 'proxy' ? { ...joined, registryPort: port } : joined;
      },
    },
    {
      method: 'POST',
      path: RENEW_PATH,
      handle: async ({ body, address }) => {
        if (format1RenewBody.safeParse(body).success) {
          throw new RegistryRequestError('upgrade-required', upgradeRequiredMessage('service'));
        }
        const input = parseBody(renewBody, body, RENEW_SHAPE);
        const intermediate = findTrustedIntermediate(input.certificate, keyring.issuer.ca);
        const presented = verifySignedRequest(RENEW_PATH, input, intermediate ?? keyring.issuer.ca, domain);
        if (presented.kind === 'problem')
          throw new RegistryRequestError('certificate-refused', presented.detail, 'join again with a new token');
        const certificate = { ...presented, isFormat1: intermediate !== undefined };
        return buildEnrolmentResponse(
          await enrolments.renew(certificate, input.generation, input.request, address),
          domain,
        );
      },
    },
  ];
}

/** Validates a request body. Throws a RegistryRequestError that describes the expected shape without echoing values. */
export function parseBody<Schema extends z.ZodType>(schema: Schema, body: unknown, shape: string): z.output<Schema> {
  const parsed = schema.safeParse(body);
  if (parsed.success) return parsed.data;
  const keys = new Set(parsed.error.issues.map(({ path }) => path[0]).filter((key) => typeof key === 'string'));
  const known = [...keys].filter((key) => /^[a-z]{1,20}$/i.test(key)).sort();
  const which = known.length === 0 ? 'the body' : known.join(', ');
  throw new RegistryRequestError('invalid', `invalid request: check ${which}`, shape);
}

/** Builds the response body for a successful join, renewal or login. */
export function buildEnrolmentResponse(
  { identity, generation, certificate, trustGeneration }: EnrolmentResult,
  domain: string,
): object {
  return {
    identity,
    domain,
    generation,
    certificate: certificate.cert,
    issuedAtMs: certificate.issuedAtMs,
    notAfterMs: certificate.notAfterMs,
    trust: certificate.ca,
    trustGeneration,
  };
}
