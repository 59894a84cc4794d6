/** Validates the JSON bodies of the enrolment API, and holds the fields that several of its routes share. */
import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { findJsonExcess, isName, parseJson } from '@xylem/base';
import type { parseTarget, Target } from '@xylem/base';
import * as z from 'zod';
import { RegistryRequestError } from './errors.ts';

export const nameField = z.string().refine(isName);
export const accessTokenField = z.string().min(1).max(4_096);
/** The client's self-reported name, which helps users recognize their logins. */
export const clientField = z.string().max(64).default('');
export const certificateRequestField = z.string().min(1).max(2_000);
/** An earlier certificate, and a signature by its key over another field of the request. */
export const deviceField = z.strictObject({ certificate: z.string().max(4_000), signature: z.base64().max(100) });

/** The limits of a route that carries a provider's code or ID token, which may list hundreds of groups. */
export const ID_TOKEN_LIMITS = { maxBodyBytes: 64 * 1024, timeoutMs: 10_000 } as const;

/** The limit of a route that carries a WebAuthn registration, which may include a chain of certificates. */
export const PASSKEY_LIMITS = { maxBodyBytes: 32 * 1024 } as const;

/** A request that is signed with the key of a certificate. */
export function signedBody<Request extends z.ZodType<string>>(request: Request) {
  return z.strictObject({ certificate: z.string().min(1).max(4_000), request, signature: z.base64().max(100) });
}

/** Checks only the basic structure of a WebAuthn response. The WebAuthn library validates the rest. */
export function webAuthnField<Kind extends object>(): z.ZodType<Kind> {
  return z.custom<Kind>((value) => typeof value === 'object' && value !== null && 'id' in value && 'response' in value);
}

/** Returns undefined if the text is not JSON. Throws a RegistryRequestError if it is too expensive to parse. */
export function parseRequestJson(text: string): unknown {
  const excess = findJsonExcess(text);
  if (excess !== undefined) throw new RegistryRequestError('invalid', `the body ${excess}`);
  return parseJson(text);
}

export function readTarget(parsed: ReturnType<typeof parseTarget>): Target {
  if (parsed.ok) return parsed.target;
  throw new RegistryRequestError('invalid', 'invalid target', 'write <node>.<site>:<port>');
}

/** Returns undefined unless the bytes are a P-256 or Ed25519 key in SPKI format. */
export function parsePublicKey(der: Uint8Array): KeyObject | undefined {
  try {
    const key = createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' });
    const { asymmetricKeyType: type, asymmetricKeyDetails: details } = key;
    return type === 'ed25519' || details?.namedCurve === 'prime256v1' ? key : undefined;
  } catch {
    return undefined;
  }
}

export function bodyTooLarge(maxBytes: number): RegistryRequestError {
  return new RegistryRequestError('too-large', `the request body must be at most ${maxBytes} bytes`);
}

/** Throws a RegistryRequestError that describes the expected shape without echoing values. */
export function parseBody<Body>(schema: z.ZodType<Body>, body: unknown): Body {
  const parsed = schema.safeParse(body);
  if (parsed.success) return parsed.data;
  const keys = new Set(parsed.error.issues.map(({ path }) => path[0]).filter((key) => typeof key === 'string'));
  const known = [...keys].filter((key) => /^[a-z]{1,20}$/i.test(key)).sort();
  const which = known.length === 0 ? 'the body' : known.join(', ');
  throw new RegistryRequestError('invalid', `invalid request: check ${which}`, `send ${describeShape(schema)}`);
}

function describeShape(schema: z.core.$ZodType): string {
  if (schema instanceof z.ZodUnion) return [...new Set(schema.options.map(describeShape))].join(' or ');
  if (!(schema instanceof z.ZodObject)) return 'JSON';
  const fields = Object.entries<z.core.$ZodType>(schema.shape).map(
    ([name, field]) => `"${name}"${z.safeParse(field, undefined).success ? ' (optional)' : ''}`,
  );
  return `{${fields.join(', ')}}`;
}
