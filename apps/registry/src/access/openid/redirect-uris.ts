import { RegistryRequestError } from '@xylem/operations/errors';
import { needsNoSecret } from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { Issuers } from './issuers.ts';

const MAX_REDIRECT_URIS = 16;
const MAX_LENGTH = 512;
const LOOPBACK = /^(?:localhost|127\.[\d.]+|\[::1\])$/;
const LOOPBACK_PORT = /(?<=^http:\/\/(?:localhost|127\.0\.0\.1|\[::1\])):\d+(?=[/?]|$)/;

type Registration = Pick<OpenIdClientRecord, 'host' | 'redirectUris'> & { readonly secretHash?: string };

/**
 * Checks the addresses to which sign-ins may return, and expands paths to the app's own URL. An address is kept as it was
 * written, because apps must send the same text. Only `http://` at the app's own host becomes `https://`.
 */
export function parseRedirectUris(written: readonly string[], appUrl: string): string[] {
  const expand = (text: string): string => {
    if (text.startsWith('/')) return appUrl + text;
    return URL.parse(text)?.hostname === new URL(appUrl).hostname ? toHttps(text) : text;
  };
  const uris = [...new Set(written.map(expand))];
  if (uris.length === 0 || uris.length > MAX_REDIRECT_URIS)
    throw new RegistryRequestError(
      'invalid',
      `a client needs 1 to ${MAX_REDIRECT_URIS} redirect addresses, but has ${uris.length}`,
      "give the callback address that the app's manual names, such as /oauth2/callback",
    );
  for (const uri of uris) {
    const problem = findProblem(uri);
    if (problem !== undefined)
      throw new RegistryRequestError(
        'invalid',
        `invalid redirect address ${JSON.stringify(uri.slice(0, 128))}: ${problem}`,
      );
  }
  return uris;
}

/**
 * Returns where the browser goes if an app asks to return to `asked`, or undefined if that is not registered. Beside an
 * exact match, an app may ask for the `http://` form, as it does if it does not know that TLS ends in front of it. At the
 * app's own host, a registered address also follows the server to another port.
 */
export function resolveRedirect(
  asked: string,
  { host, redirectUris, secretHash = '' }: Registration,
  issuers: Issuers,
): string | undefined {
  // A desktop app listens on whichever port is free (RFC 9700, 4.1.3).
  const portless = asked.replace(LOOPBACK_PORT, '');
  if (needsNoSecret({ secretHash }) && portless !== asked && redirectUris.includes(portless))
    return URL.canParse(asked) ? asked : undefined;
  const wanted = redirectUris.includes(asked) ? asked : toHttps(asked);
  const findPath = (uri: string, among: readonly string[]): string | undefined => {
    const [, origin, path] = /^(https:\/\/[^/?]+)(.*)$/.exec(uri) ?? [];
    return among.some((issuer) => formatAppOrigin(host, issuer) === origin) ? path : undefined;
  };
  const path = findPath(wanted, issuers.all);
  if (path === undefined) return redirectUris.includes(wanted) ? wanted : undefined;
  if (!redirectUris.some((uri) => findPath(uri, issuers.all) === path)) return undefined;
  // Something else may listen on a port that the server has given up.
  return findPath(wanted, issuers.announced) === undefined ? formatAppOrigin(host, issuers.current) + path : wanted;
}

/** Apps share the issuer's port. */
export function formatAppOrigin(host: string, issuer: string): string {
  const { port } = new URL(issuer);
  return `https://${host}${port && `:${port}`}`;
}

/** Returns the address as it would be registered, if it is a valid one at the app's own host. */
export function toOwnAddress(asked: string, host: string): string | undefined {
  const uri = toHttps(asked);
  return URL.parse(uri)?.hostname === host && findProblem(uri) === undefined ? uri : undefined;
}

function toHttps(uri: string): string {
  return uri.replace(/^http:\/\/([^/?]+?)(?::443)?(?=[/?]|$)/, 'https://$1');
}

function findProblem(uri: string): string | undefined {
  const url = /^[!-~]+$/.test(uri) && !uri.includes('\\') ? URL.parse(uri) : null;
  if (url === null || uri.length > MAX_LENGTH)
    return `write a URL or a path, in at most ${MAX_LENGTH} ASCII characters and without spaces`;
  if (/[#*]/.test(uri) || url.username !== '' || url.password !== '')
    return 'it must be exact, without a wildcard, a fragment or a user name';
  if (uri.startsWith('https://') || (uri.startsWith('http://') && LOOPBACK.test(url.hostname))) return undefined;
  // RFC 8252, 7.1. The dot also keeps out `javascript:` and `data:`.
  if (url.protocol.includes('.') && uri.startsWith(`${url.protocol}/`)) return undefined;
  return "it must begin with https://, with http://localhost, or with a phone app's scheme, such as app.immich:/";
}
