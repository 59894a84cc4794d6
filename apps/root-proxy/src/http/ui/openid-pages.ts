/** What the web UI's pages need to know of the OpenID provider. */
import { OPENID_PATHS } from '@xylem/api';
import { HttpStatusError } from '@xylem/proxy/http/http-error';

const PAGES: readonly string[] = [OPENID_PATHS.authorization, OPENID_PATHS.signOut];
const DISCOVERY = /\/\.well-known\/(?:openid-configuration|oauth-authorization-server)(?:\/|$)/;

/**
 * Throws an HttpStatusError for a path that only an app with a wrong issuer asks for. That app would take the web UI's
 * page for the provider's answer.
 *
 * @param home The web UI's origin.
 */
export function refuseMistypedIssuer(path: string, home: string): void {
  if (PAGES.includes(path) || !(DISCOVERY.test(path) || `${path}/`.startsWith(`${OPENID_PATHS.issuer}/`))) return;
  throw new HttpStatusError(
    404,
    `This is no address of the OpenID provider. Its issuer is ${home}${OPENID_PATHS.issuer}, and its discovery URL is ${home}${OPENID_PATHS.discovery}`,
    // Otherwise a single-page app would report a CORS failure.
    { 'Access-Control-Allow-Origin': '*' },
  );
}

/** Returns the client ID of an authorization request whose response is a form, or an empty string. */
export function findFormPostClient(url: string): string {
  const { pathname, searchParams } = URL.parse(url, 'http://localhost') ?? {};
  const isFormPost = pathname === OPENID_PATHS.authorization && searchParams?.get('response_mode') === 'form_post';
  return isFormPost ? (searchParams.get('client_id') ?? '') : '';
}
