/** The ACME state that all registries share through the store. */
import { parseJson } from '@xylem/base';
import { WEB_CERTIFICATE_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import type { StoreMirror } from '../../../store/mirror.ts';

export const ACME_KEYS = {
  certificate: `${WEB_CERTIFICATE_PREFIX}current`,
  /** The account's private key, in PEM format. */
  account: `${WEB_CERTIFICATE_PREFIX}account`,
  /** Exists while a registry is placing an order. */
  orderLock: `${WEB_CERTIFICATE_PREFIX}order`,
  backoff: `${WEB_CERTIFICATE_PREFIX}backoff`,
  /** The recent orders that users' publications have caused. */
  charges: `${WEB_CERTIFICATE_PREFIX}charges`,
  challenge: (name: string): string => `${WEB_CERTIFICATE_PREFIX}challenge/${name}`,
  /** Holds the key authorization of a pending http-01 challenge. */
  httpChallenge: (name: string): string => `${WEB_CERTIFICATE_PREFIX}http-challenge/${name}`,
} as const;

const renewalHintSchema = z.object({
  certificateId: z.string(),
  startMs: z.number(),
  endMs: z.number(),
  /** A random time within the CA's suggested renewal window. The time is chosen again only if the window changes. */
  renewAtMs: z.number(),
  explanationUrl: z.string().optional(),
});
const renewalInfoSchema = z.object({
  /** The CA's latest valid answer. */
  hint: renewalHintSchema.optional(),
  checkAtMs: z.number(),
  /** Number of consecutive failed requests. */
  failures: z.number(),
});
const certificateSchema = z.object({
  names: z.array(z.string()),
  /** The full certificate chain in PEM format. */
  cert: z.string(),
  key: z.string(),
  notBeforeMs: z.number(),
  notAfterMs: z.number(),
  /** Times of the orders placed in the last week. */
  orderedMs: z.array(z.number()).default([]),
  renewalInfo: renewalInfoSchema.optional(),
});
const challengeSchema = z.object({ cert: z.string(), key: z.string() });
const failureSchema = z.object({
  /** The host name that failed, or an empty string for a failure of the whole order, such as an unreachable CA. */
  name: z.string(),
  /** Number of consecutive failures. */
  count: z.number(),
  failedAtMs: z.number(),
  retryAtMs: z.number(),
  detail: z.string(),
  /**
   * Whether a rate limit, either the CA's or the registry's, caused the failure. Absent in records of earlier releases.
   */
  isRateLimited: z.boolean().optional(),
  /** The end of the CA's Retry-After, if it sent one. */
  notBeforeMs: z.number().optional(),
  /** Times at which an administrator brought an attempt forward. */
  earlyMs: z.array(z.number()).optional(),
});
const chargeSchema = z.object({ user: z.string(), atMs: z.number(), hasFailed: z.boolean() });
const backoffSchema = z.object({ failures: z.array(failureSchema) });

/** The certificate that every root proxy presents to browsers. */
export type AcmeCertificate = z.output<typeof certificateSchema>;
export type AcmeChallengeCertificate = z.output<typeof challengeSchema>;
export type AcmeRenewalInfo = z.output<typeof renewalInfoSchema>;
export type AcmeCharge = z.output<typeof chargeSchema>;
export type AcmeFailure = z.output<typeof failureSchema>;

export function decodeAcmeCertificate(text: string): AcmeCertificate | undefined {
  return parseAcmeJson(certificateSchema, text);
}

export function decodeAcmeChallenge(text: string): AcmeChallengeCertificate | undefined {
  return parseAcmeJson(challengeSchema, text);
}

export function decodeAcmeFailures(text: string): readonly AcmeFailure[] | undefined {
  return parseAcmeJson(backoffSchema, text)?.failures;
}

export function decodeAcmeCharges(text: string): readonly AcmeCharge[] | undefined {
  return parseAcmeJson(z.array(chargeSchema), text);
}

/** Returns the certificate from the store mirror, or undefined if none has been issued. */
export function readAcmeCertificate(mirror: Pick<StoreMirror, 'get'>): AcmeCertificate | undefined {
  const text = mirror.get(ACME_KEYS.certificate);
  return text === undefined ? undefined : decodeAcmeCertificate(text);
}

/** Returns undefined if the text is not JSON or does not match the schema. */
export function parseAcmeJson<Schema extends z.ZodType>(schema: Schema, text: string): z.output<Schema> | undefined {
  return schema.safeParse(parseJson(text)).data;
}
