import { RegistryRequestError } from '@xylem/operations/errors';

const MAX_REDIRECT_URIS = 16;
const MAX_LENGTH = 512;
const LOOPBACK = /^(?:localhost|127\.[\d.]+|\[::1\])$/;

/**
 * Checks the addresses to which sign-ins may return, and expands paths to the app's own URL. An address is kept as it was
 * written, because apps must send exactly the same text.
 */
export function parseRedirectUris(written: readonly string[], appUrl: string): string[] {
  const uris = [...new Set(written.map((text) => (text.startsWith('/') ? appUrl + text : text)))];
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
