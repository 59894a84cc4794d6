import { valuesOf } from './request.ts';

/** The credentials of a CONNECT request, or of a script's request for a web app. */
export type ProxyAuthorization =
  | { readonly kind: 'none' }
  /** `user` is the Basic user name, which must match the token. It is undefined for Bearer. */
  | { readonly kind: 'token'; readonly token: string; readonly user: string | undefined }
  /** `problem` is a one-line message that never includes the credentials. */
  | { readonly kind: 'malformed'; readonly problem: string };

/** Matches a scheme, one space and a token68 (RFC 6750, 2.1; RFC 7617). */
const CREDENTIALS = /^([A-Za-z]{1,16}) ([A-Za-z0-9._~+/-]+=*)$/;
/** Matches the shape of an access token, to detect a password that was sent by mistake. */
const TOKEN = /^[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+$/;

/**
 * Parses the Proxy-Authorization header: `Bearer <token>`, or `Basic` with the token as the password. Duplicate
 * headers are rejected as ambiguous.
 *
 * @param rawHeaders Alternating names and values, as received.
 * @param header The name of another header with the same syntax.
 */
export function parseProxyAuthorization(
  rawHeaders: readonly string[],
  header = 'Proxy-Authorization',
): ProxyAuthorization {
  const values = valuesOf(rawHeaders, header.toLowerCase());
  const [value] = values;
  if (value === undefined) return { kind: 'none' };
  if (values.length > 1) return malformed(`the request has more than one ${header} header`);
  // A script sends `Bearer` without a token if `$(xylem login --print-token)` has failed.
  if (/^bearer$/i.test(value)) return malformed(`${header} has no token after Bearer; run xylem login to get one`);
  const [, scheme = '', credentials = ''] = CREDENTIALS.exec(value) ?? [];
  switch (scheme.toLowerCase()) {
    case 'bearer':
      return parseTokenCredentials(credentials, undefined);
    case 'basic':
      return parseBasicCredentials(credentials);
    default:
      return malformed(`unsupported ${header} scheme; use Bearer or Basic`);
  }
}

function parseBasicCredentials(credentials: string): ProxyAuthorization {
  const pair = Buffer.from(credentials, 'base64').toString('utf8');
  const colon = pair.indexOf(':');
  if (colon === -1) return malformed('Basic credentials must have the form <user>:<access token>');
  return parseTokenCredentials(pair.slice(colon + 1), pair.slice(0, colon));
}

function parseTokenCredentials(token: string, user: string | undefined): ProxyAuthorization {
  if (TOKEN.test(token)) return { kind: 'token', token, user };
  return malformed('invalid access token; passwords are not accepted here, so run xylem login to get a token');
}

function malformed(problem: string): ProxyAuthorization {
  return { kind: 'malformed', problem };
}
