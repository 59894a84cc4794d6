import { once } from 'node:events';
import { createServer } from 'node:http';
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';

/** Makes a LocalOidcProvider behave like a particular product. */
export interface LocalOidcOptions {
  /** Overrides the metadata of the client `xylem`, which by default is public and has loopback redirect URIs. */
  readonly client?: object;
  /** Overrides the claims of every user. An undefined value removes a claim. */
  readonly claims?: Readonly<Record<string, unknown>>;
  /** Overrides the configuration of oidc-provider. */
  readonly configuration?: object;
  /** Serves the issuer over HTTPS under the name `host`. Browsers still use HTTP; see `browserUrl`. */
  readonly tls?: { readonly cert: string; readonly key: string; readonly host: string };
  /** The path of the issuer URL, such as `/realms/staff`. */
  readonly path?: string;
}

/** A real local OpenID provider that accepts any user name. */
export class LocalOidcProvider {
  readonly issuer: string;
  /** Called for each request before the provider handles it. Returns true if it has already sent a response. */
  intercept: (request: IncomingMessage, response: ServerResponse) => boolean = () => false;
  readonly #servers: readonly [plain: Server, issuer: Server];

  private constructor(issuer: string, servers: readonly [Server, Server]) {
    this.issuer = issuer;
    this.#servers = servers;
  }

  /** @param groups Groups that every user belongs to. */
  static async start(groups: readonly string[], options: LocalOidcOptions = {}): Promise<LocalOidcProvider> {
    // Imported lazily because loading takes half a second and most tests do not need a provider.
    const { Provider } = await import('oidc-provider');
    const { tls, path = '' } = options;
    const plain = createServer();
    const server = tls === undefined ? plain : createTlsServer({ cert: tls.cert, key: tls.key });
    const servers = new Set([plain, server]);
    for (const each of servers) await once(each.listen(0, '127.0.0.1'), 'listening');
    const origin = tls === undefined ? 'http://127.0.0.1' : `https://${tls.host}`;
    const local = new LocalOidcProvider(`${origin}:${portOf(server)}${path}`, [plain, server]);
    const serve = new Provider(local.issuer, buildConfiguration(groups, options)).callback();
    const listener: RequestListener = (request, response) => {
      if (local.intercept(request, response)) return;
      // oidc-provider derives its mount path from the difference between `originalUrl` and `url`.
      void serve(Object.assign(request, { originalUrl: request.url, url: request.url?.slice(path.length) }), response);
    };
    for (const each of servers) each.on('request', listener);
    return local;
  }

  /** Returns the plain HTTP equivalent of one of the provider's URLs, so that a browser needs no private CA. */
  browserUrl(address: string): string {
    const { pathname, search } = new URL(address);
    return `http://127.0.0.1:${portOf(this.#servers[0])}${pathname}${search}`;
  }

  close(): void {
    for (const server of new Set(this.#servers)) server.close().closeAllConnections();
  }
}

function portOf(server: Server): number {
  return (server.address() as AddressInfo).port;
}

function buildConfiguration(
  groups: readonly string[],
  { client, claims = {}, configuration }: LocalOidcOptions,
): object {
  const scopes = { email: ['email', 'email_verified'], profile: ['preferred_username'], groups: ['groups'] };
  const unscoped = Object.keys(claims).filter((name) => !Object.values(scopes).flat().includes(name));
  return {
    clients: [
      {
        client_id: 'xylem',
        application_type: 'native',
        token_endpoint_auth_method: 'none',
        // A loopback redirect URI matches any port (RFC 8252, section 7.3).
        redirect_uris: ['http://127.0.0.1/callback', 'http://localhost/signed-in'],
        grant_types: ['authorization_code'],
        response_types: ['code'],
        ...client,
      },
    ],
    pkce: { required: () => true },
    // Put all claims in the ID token, as most providers do.
    conformIdTokenClaims: false,
    claims: { openid: ['sub', ...unscoped], ...scopes },
    cookies: { keys: ['one key of a test'] },
    findAccount: (_context: unknown, id: string) => ({
      accountId: id,
      claims: () => ({
        sub: id,
        email: `${id}@example.com`,
        email_verified: true,
        preferred_username: id,
        groups,
        ...claims,
      }),
    }),
    ...configuration,
  };
}

const FORM = /<form[^>]* action="([^"]+)"/;
const MAX_STEPS = 12;

/**
 * Simulates a browser login starting at `address`: follows redirects, stores cookies, enters the user name and gives
 * consent. Resolves with the final page, or with the first redirect to a URL that starts with `stopAt`.
 */
export async function simulateBrowserLogin(address: string, name: string, stopAt?: string): Promise<string> {
  const cookies = new Map<string, string>();
  let next: { readonly url: string; readonly form: URLSearchParams | undefined } = { url: address, form: undefined };
  for (let steps = 0; steps < MAX_STEPS; steps += 1) {
    const response = await fetch(next.url, {
      redirect: 'manual',
      headers: { cookie: [...cookies].map(([key, value]) => `${key}=${value}`).join('; ') },
      ...(next.form === undefined ? {} : { method: 'POST', body: next.form }),
    });
    for (const cookie of response.headers.getSetCookie()) {
      const [, key = '', value = ''] = /^([^=]+)=([^;]*)/.exec(cookie) ?? [];
      cookies.set(key, value);
    }
    const location = response.headers.get('location');
    const page = await response.text();
    if (location !== null) {
      if (stopAt !== undefined && location.startsWith(stopAt)) return location;
      next = { url: new URL(location, next.url).href, form: undefined };
      continue;
    }
    const [, action] = FORM.exec(page) ?? [];
    if (action === undefined) return page;
    const fields = page.includes('name="login"')
      ? { prompt: 'login', login: name, password: 'x' }
      : { prompt: 'consent' };
    next = { url: new URL(action, next.url).href, form: new URLSearchParams(fields) };
  }
  throw new Error(`the login did not finish within ${MAX_STEPS} steps`);
}
