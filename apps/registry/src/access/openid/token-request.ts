/** The parts of a token request that are handled outside the library. */
import { unescape } from 'node:querystring';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { OpenIdExchange } from './exchange.ts';
import type { Failure } from './failures.ts';

interface Credentials {
  readonly clientId: string;
  readonly secret: string;
}

/** Returns the client ID and secret from HTTP Basic or the body (RFC 6749, 2.3.1). Either may be empty. */
export function readCredentials(authorization: string, fields: URLSearchParams): Credentials {
  const basic = Buffer.from(/^basic +(\S+)$/i.exec(authorization)?.[1] ?? '', 'base64').toString();
  const [clientId, secret] = basic.split(/:(.*)/).map((part) => unescape(part));
  return {
    clientId: clientId || (fields.get('client_id') ?? ''),
    secret: secret || (fields.get('client_secret') ?? ''),
  };
}

/**
 * Many clients without a secret send their ID by HTTP Basic, with an empty password, which the library would refuse.
 * Moves such an ID into `fields`, and returns the Authorization header that remains.
 */
export function moveBareClientId(authorization: string, fields: URLSearchParams): string {
  const { clientId, secret } = readCredentials(authorization, new URLSearchParams());
  if (clientId === '' || secret !== '' || fields.getAll('client_id').some((id) => id !== clientId))
    return authorization;
  fields.set('client_id', clientId);
  return '';
}

/**
 * A refresh keeps the granted scope (RFC 6749, 3.3). The library would refuse an app that repeats its first request's
 * scope, if that had a value which was ignored, such as `offline_access`.
 */
export function dropScope(fields: URLSearchParams): string {
  return new URLSearchParams([...fields].filter(([name]) => name !== 'scope')).toString();
}

/** Returns what the app did wrong. A refresh token that has ended is the normal end of a sign-in. */
export function diagnoseTokenError(
  { refusal }: Pick<OpenIdExchange, 'refusal'>,
  client: Pick<OpenIdClientRecord, 'host'> | undefined,
  { clientId, secret }: Credentials,
  fields: URLSearchParams,
): Failure | undefined {
  if (refusal === undefined) return undefined;
  if (clientId !== client?.host) return { reason: 'client-id', detail: clientId };
  if (refusal.code === 'invalid_client') return { reason: 'secret', detail: secret === '' ? 'missing' : 'wrong' };
  if (refusal.code === 'invalid_grant' && fields.get('grant_type') === 'refresh_token') return undefined;
  return { reason: 'other', detail: `the app's request for tokens was refused: ${refusal.detail}` };
}
