import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

/** Clients are stored outside the policy, by their app's host name. */
export const OPENID_CLIENTS_PREFIX = `${AUTHORITY_PREFIX}openid-clients/`;
/** Tokens change often and keys are rarely read, so both are stored outside the mirrored prefix. */
export const OPENID_TOKENS_PREFIX = '/xylem/openid/v1/tokens/';
export const OPENID_KEYS_PREFIX = '/xylem/openid/v1/keys/';

/** The `secretHash` of a client that needs no secret. Like the empty hash of one that has none yet, it matches no secret. */
export const NO_SECRET = 'none';

const clientRecord = z.object({
  host: z.string(),
  secretHash: z.string(),
  /** The issuer that the app was given, or at which it last got tokens. */
  issuer: z.string().optional(),
  redirectUris: z.array(z.string()),
  /** Tokens hold this time, so that none works with a later client of the same app. */
  createdAtMs: z.int(),
});

export type OpenIdClientRecord = z.output<typeof clientRecord>;

export const decodeOpenIdClient = jsonDecoder(clientRecord);

/** Identifies a client's secret in the audit log, so that a restore can tell whether its backup has the latest one. */
export function fingerprintSecret({ secretHash }: OpenIdClientRecord): string {
  return secretHash.slice(0, 16);
}

export function needsNoSecret(client: Pick<OpenIdClientRecord, 'secretHash'> | undefined): boolean {
  return client?.secretHash === NO_SECRET;
}
