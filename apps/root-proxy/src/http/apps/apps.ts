import { createHash } from 'node:crypto';
import { isIP } from 'node:net';
import { formatTarget, parsePort } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { Target } from '@xylem/base';
import { availableMemoryBytes } from '@xylem/connection';
import { HttpForwarder, Http2Exchange, headerValues } from '@xylem/http-proxy';
import type { HttpExchange, UpstreamRoute } from '@xylem/http-proxy';
import { isShareSite, isWildcard, listUpstreams } from '@xylem/policy';
import type { WebApp } from '@xylem/policy';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import type { DialAuthorizer, PublishedDial } from '@xylem/proxy/auth/authorizer';
import type { AuthorizedPublishedDial, TokenSessions } from '../../auth/token-sessions.ts';
import { now } from '@xylem/proxy/clock';
import { HttpStatusError, SecondFactorRequiredError } from '@xylem/proxy/http/http-error';
import { extractHost, isLoopback } from '@xylem/proxy/net/clients';
import { needsSecondFactor } from '@xylem/proxy/routing/in-process';
import type { AuditLog } from '@xylem/audit';
import type { RouterDialRequest } from '@xylem/proxy/routing/types';
import type { DialRouter } from '../../routing/router.ts';
import { closeAtLoginExpiry } from '../connect/request.ts';
import { asksForConnectionLogin, chooseProtocol, needsHttp1, readHttp2Setting } from './browser-protocol.ts';
import type { ProtocolSettings } from './browser-protocol.ts';
import { chooseAuthority, normalizeHost } from './authority.ts';
import { addCorsHeaders, preflightHeaders } from './cors.ts';
import { isFromProgram, isNavigation } from './fetch-metadata.ts';
import { CookieOwners, GUEST } from './cookie-owners.ts';
import {
  completeHandover,
  hasOtherOwner,
  noteOwnership,
  sendUnregisteringWorker,
  updatesOrphanedWorker,
} from './handover.ts';
import { readAppCookie } from './form-posts.ts';
import { sendPage } from './pages.ts';
import { explainToBrowser } from './error-pages.ts';
import { describeAppFailure } from './failures.ts';
import {
  buildAppRequestHeaders,
  buildClientResponseFields,
  buildClientResponseHeaders,
  removeForeignCookies,
  removeProxyFields,
  respellDestination,
} from './headers.ts';
import type { ForwardedIdentity } from './headers.ts';
import { PoolGrants } from './pool-grants.ts';
import type { PoolGrant } from './pool-grants.ts';
import {
  APP_LEAVE_PATH,
  APP_SIGN_IN_PATH,
  SignInPromptError,
  authenticateAppRequest,
  formatOrigin,
  redeemSignInPass,
  secondFactorRequired,
  serveLeave,
} from './sign-in.ts';
import type { AppSignInDeps } from './sign-in.ts';
import { acceptsCertificates } from '../../published/keys.ts';
import { chooseAuthMethod, findPublicEntry, hasCredentials } from './auth-method.ts';
import type { AppRequest, Arrival, ClientConnection } from './types.ts';
import { checkSecondFactors } from './route-access.ts';
import { selectRoute } from './select-route.ts';
import { dialUpstream } from './upstream-dial.ts';
import { upstreamTlsFor } from './upstream-tls.ts';
import type { UpstreamTlsDeps } from './upstream-tls.ts';
import { KeyAuthenticator, isShareLink } from './key-authenticator.ts';
import { addManifestCredentials } from './manifest-links.ts';
import { NO_SHARE, SHARE_WAIT_MS, rewordForShare } from './shares.ts';
import type { ObservedRequest } from './observe/observed-request.ts';
import type { RequestObserver } from './observe/observer.ts';

export interface WebAppProxyDeps extends AppSignInDeps, UpstreamTlsDeps {
  readonly dials: Pick<DialRouter, 'dial' | 'setPooled'>;
  readonly sessions: Pick<TokenSessions, 'enter' | 'visit'>;
  readonly authorizer: Pick<
    DialAuthorizer,
    'served' | 'mayDial' | 'mfaRequirement' | 'hasMfaRule' | 'epoch' | 'cutsOpenConnections' | 'version'
  >;
  readonly audit: Pick<AuditLog, 'record'>;
  readonly observer: Pick<RequestObserver, 'begin'>;
  /** Set for a site proxy, to which the apps that it leaves to the server are unknown. */
  readonly isServedHere?: ((target: Target) => boolean) | undefined;
  /** Returns the other host names, with or without a port, that are known to be the server's. */
  readonly listServerAddresses: () => readonly string[];
  /** Reports a request that failed because of the app or the route to it. */
  readonly onFailure: (fields: Readonly<Record<string, string | number>>) => void;
  /** Reports an internal error. Its details are not sent to the client. */
  readonly onFault: (where: string, cause: unknown) => void;
}

export interface AccessibleApp {
  /** Host name. */
  readonly host: string;
  /** Target address, such as `grafana.berlin:3000`. */
  readonly address: string;
}

export type StrayHost = 'starting' | 'removed' | 'unknown';

/** The client on whose behalf a request is made. */
interface AppClient extends ForwardedIdentity {
  /**
   * The login ID or, for a published app, the client's IP address and key hash. Clients with different IDs never share
   * a connection.
   */
  readonly id: string;
  /** Names the user in cookies, if a browser has signed in. */
  readonly owner?: string | undefined;
  /** When the client's connections to the app expire. Undefined if they never expire. */
  readonly notAfterMs?: number;
  readonly grant: PoolGrant | undefined;
  readonly authorizeDial: () => Promise<AuthorizedPublishedDial & Pick<RouterDialRequest, 'key'>>;
}

/** How long a connection to an app may outlive the user's login. */
const GRACE_MS = 30_000;
const MAX_BOUND_HOSTS = 1_000;
/** The share of this process's memory for responses of HTTP/2 apps that wait for slow clients. */
const UNREAD_MEMORY_SHARE = 1 / 4;
/** The lanes to open while a page loads, so that they are ready for its scripts and pictures. */
const LANES_FOR_PAGE = 11;
/** Protocols that carry further HTTP requests, in which a client could set any header, such as `Xylem-User`. */
const HTTP_UPGRADE = /(?<![\w.-])(?:h2c?|http|tls)(?![\w.])/i;
/** The scheme and authority of an absolute-form request target. */
const ABSOLUTE_FORM = /^https?:\/\/[^/?#]*/i;

/** A reverse proxy for web apps on nodes. Each app has its own host name. */
export class WebAppProxy {
  readonly #deps: WebAppProxyDeps;
  readonly #forwarder = new HttpForwarder({ maxUnreadBytes: () => UNREAD_MEMORY_SHARE * availableMemoryBytes() });
  /** A digest of each app's settings, so that connections made with earlier settings are not reused. */
  readonly #digests = new WeakMap<WebApp, string>();
  readonly #grants: PoolGrants;
  readonly #keys: KeyAuthenticator;
  /** The hosts whose apps have asked for a login that is bound to a connection, such as NTLM. */
  readonly #connectionBound = new BoundedMap<string, true>(MAX_BOUND_HOSTS);

  constructor(deps: WebAppProxyDeps) {
    this.#deps = deps;
    this.#grants = new PoolGrants(deps.authorizer);
    this.#keys = new KeyAuthenticator(deps.audit);
  }

  /** Reports whether a Host header or TLS server name selects an app. The web UI's own host names never do. */
  isApp(host: string | undefined): boolean {
    const name = normalizeHost(host ?? '');
    const { browsers, authorizer, isServedHere } = this.#deps;
    const found = authorizer.served.findApp(name);
    if (found !== undefined && isWildcard(found.key) && this.#isServerAddress(name)) return false;
    const target = found?.app ?? this.#publishedAt(name);
    if (target === undefined) return this.#isVacantShare(name);
    return (
      name !== normalizeHost(browsers.page) && listUpstreams(target).every((each) => isServedHere?.(each) !== false)
    );
  }

  /** Reports whether a host name is reserved for a share that is not running. The web UI must not answer there. */
  #isVacantShare(name: string): boolean {
    const { browsers, authorizer, isServedHere } = this.#deps;
    const isVacant = isServedHere === undefined && authorizer.served.isVacantShare(name);
    return isVacant && name !== normalizeHost(browsers.page) && !this.#isServerAddress(name);
  }

  /**
   * Tells why a request for the web UI was probably meant for an app. An `unknown` host name may also be another name of
   * the web UI, so it must still serve the web UI. Until the first policy arrives, every host name is `starting`.
   */
  classifyStrayHost(host: string | undefined): StrayHost | undefined {
    const name = normalizeHost(host ?? '');
    const { browsers, authorizer } = this.#deps;
    const isDomainName = name.includes('.') && isIP(name) === 0;
    if (authorizer.version === undefined) return isDomainName ? 'starting' : undefined;
    if (browsers.page === '' || name === normalizeHost(browsers.page) || this.isApp(name)) return undefined;
    if (authorizer.served.hadApp(name)) return 'removed';
    return isDomainName && !this.#isServerAddress(name) ? 'unknown' : undefined;
  }

  #isServerAddress(name: string): boolean {
    return this.#deps.listServerAddresses().some((own) => normalizeHost(own) === name);
  }

  /** Reports whether a client that offers both versions of HTTP gets HTTP/2. Only the apps served here can. */
  prefersHttp2(serverName: string): boolean {
    const host = normalizeHost(serverName);
    const isServed = this.isApp(host) && this.#publishedAt(host)?.passthrough !== true;
    return isServed && chooseProtocol(this.#protocolSettings(host)) === 'http2';
  }

  /** Reports whether the TLS handshake for a server name asks for a client certificate. */
  asksForCertificate(serverName: string): boolean {
    return (
      this.isApp(serverName) &&
      acceptsCertificates(this.#deps.authorizer.served.publicationsAt(normalizeHost(serverName)))
    );
  }

  #protocolSettings(host: string): ProtocolSettings {
    const { authorizer } = this.#deps;
    const found = authorizer.served.findApp(host);
    const upstreams = found === undefined ? [] : listUpstreams(found.app);
    return {
      ...readHttp2Setting(authorizer.served.http2, found?.key ?? host),
      upstream: upstreams.some(({ options }) => options?.protocol === 'http2') ? 'http2' : undefined,
      bindsConnections: this.#connectionBound.get(host) === true,
    };
  }

  /**
   * Reports whether an Upgrade header may be forwarded to an app. If not, the request is forwarded without the header.
   */
  allowsUpgrade(protocols: string): boolean {
    return !HTTP_UPGRADE.test(protocols);
  }

  /** Returns the apps that the user may open. */
  of(user: string): readonly AccessibleApp[] {
    return this.listAllowed(user).map(([host, app]) => ({ host, address: formatTarget(app) }));
  }

  /** Like `of`, with each app's upstream and title. */
  listAllowed(user: string): readonly (readonly [host: string, app: Target & Pick<WebApp, 'title'>])[] {
    const { authorizer } = this.#deps;
    const published = [...authorizer.served.published].filter(
      ([at, { keys }]) => parsePort(at) === undefined && keys === undefined,
    );
    return [...authorizer.served.apps, ...published].filter(([host, app]) =>
      authorizer.mayDial({ ...app, user, app: authorizer.served.apps.has(host) ? host : undefined }),
    );
  }

  /** Returns the apps that `host` may embed, and that the user may open without a second factor. */
  embeddedBy(host: string, user: string): readonly string[] {
    const { authorizer } = this.#deps;
    return [...authorizer.served.apps].flatMap(([name, app]) => {
      const isEmbedded = app.options?.embedOrigins?.some((origin) => new URL(origin).hostname === host) === true;
      const dial = { ...app, user, app: name };
      const isOtherHost = name !== host && !isWildcard(name);
      const needsFactor = (upstream: Target): boolean => authorizer.hasMfaRule({ ...dial, ...upstream });
      return isEmbedded && isOtherHost && authorizer.mayDial(dial) && !listUpstreams(app).some(needsFactor) ? name : [];
    });
  }

  /** Issues the pass that the web UI posts to the app's sign-in path. Rejects with an HttpStatusError. */
  async passFor(host: string, principal: UserPrincipal): Promise<string> {
    const { browsers, authorizer } = this.#deps;
    const [found, { seal }] = [authorizer.served.findApp(host), browsers];
    if (seal === undefined || found === undefined) throw new HttpStatusError(404, 'There is no such app.');
    const denial = await checkSecondFactors(this.#deps, found, principal);
    if (denial !== undefined) throw new SecondFactorRequiredError(denial);
    return seal.encrypt(`${Date.now()} ${principal.token}`, `pass ${host}`);
  }

  /** Serves one request. Never rejects. `source` is the client address as host:port. */
  async serve(
    exchange: HttpExchange,
    source: string,
    isTls: boolean,
    connection: ClientConnection = {},
  ): Promise<void> {
    const [host, scheme] = [normalizeHost(exchange.headers.host ?? ''), chooseScheme(source, isTls)];
    const { receivedAt = now() } = connection;
    const isLeave = exchange.target === APP_LEAVE_PATH;
    let isVacant = this.#isVacantShare(host);
    if (isVacant && !isLeave) {
      await this.#deps.authorizer.served.shares.awaitStart(host, SHARE_WAIT_MS);
      isVacant = this.#isVacantShare(host);
    }
    const observed = this.#deps.observer.begin({ exchange, host, scheme, source, receivedAt });
    let request: AppRequest | undefined;
    let client: AppClient | undefined;
    try {
      if (isVacant && !isLeave) return exchange.fail(explainToBrowser(exchange, NO_SHARE));
      // The browser may still hold the pages of a share that has ended.
      if (isVacant) return await serveLeave({ exchange, scheme, path: APP_LEAVE_PATH }, this.#deps);
      request = this.#resolve(observed.arrival, connection);
      this.#keys.assertSource(request, request.publications[0]?.sources);
      const preflight = preflightHeaders(request);
      if (preflight !== undefined) {
        await exchange.respond({ status: 204, reason: undefined, headers: preflight }, undefined);
        return exchange.discardBody();
      }
      const hasSignIn = this.#deps.authorizer.served.findApp(request.host) !== undefined;
      if (hasSignIn && request.path === APP_SIGN_IN_PATH) return await redeemSignInPass(request, this.#deps);
      if (hasSignIn && request.path === APP_LEAVE_PATH) return await serveLeave(request, this.#deps);
      if ((hasSignIn || request.publications[0]?.keys !== undefined) && isShareLink(request)) {
        const home = hasSignIn ? formatOrigin(request.scheme, this.#deps.browsers.page) : '';
        return await this.#keys.serveShareLink(request, home, hasSignIn && (await this.#isMember(request)));
      }
      client = await this.#identify(request);
      observed.identified(client.user, request.authMethod);
      if (client.owner !== undefined && hasOtherOwner(request, client.owner))
        return await this.#handOver(request, client.owner);
      if (exchange instanceof Http2Exchange) {
        if (needsHttp1(exchange, this.#protocolSettings(request.host))) {
          observed.ignore();
          return exchange.requireHttp1();
        }
        exchange.owner = client.user;
      }
      await this.#forwarder.forward(exchange, this.#route(request, client, observed));
    } catch (error) {
      observed.failed(error);
      const failure =
        request?.authMethod === 'sign-in' && needsSecondFactor(error)
          ? secondFactorRequired(request, this.#deps, error.message)
          : error;
      const fail = (): void => this.#fail(exchange, failure, request, client?.user ?? '');
      const isSignedOut = failure instanceof HttpStatusError && failure.status === 401;
      if (isSignedOut && request !== undefined && updatesOrphanedWorker(request))
        return await sendUnregisteringWorker(request).catch(fail);
      if (!(failure instanceof SignInPromptError)) return fail();
      await sendPage(exchange, failure.status, failure.page, Object.entries(failure.headers)).catch(fail);
    } finally {
      observed.end();
    }
  }

  /** Resolves when the apps have answered the requests that have been forwarded so far. */
  answered(): Promise<void> {
    return this.#forwarder.answered();
  }

  /** Closes the idle connections to apps. Requests in progress continue. */
  close(): void {
    this.#forwarder.close();
  }

  #publishedAt(host: string): PublishedDial | undefined {
    return parsePort(host) === undefined && !host.includes('/')
      ? this.#deps.authorizer.served.published.get(host)
      : undefined;
  }

  #resolve({ exchange, host, scheme, source }: Arrival, connection: ClientConnection): AppRequest {
    const published = this.#publishedAt(host);
    const { app, key } = this.#deps.authorizer.served.findApp(host) ?? { app: published, key: host };
    if (this.#deps.authorizer.version === undefined)
      throw new HttpStatusError(503, 'The server is starting. Try again soon.');
    // A client may reuse an app's HTTP/2 connection for the web UI, or for a TLS passthrough host that the same
    // certificate covers. Status 421 tells it to open a new connection.
    if (app === undefined || !this.isApp(host) || published?.passthrough === true)
      throw new HttpStatusError(421, 'There is no app with this host name.');
    const clientAddress = extractHost(source);
    const rest = exchange.target.replace(ABSOLUTE_FORM, '');
    const path = rest.startsWith('/') || exchange.target === '*' ? rest : `/${rest}`;
    const publications = this.#deps.authorizer.served.publicationsAt(host);
    const isForOtherHost = normalizeHost(connection.serverName ?? host) !== host;
    const certificate = isForOtherHost ? undefined : connection.certificate;
    const verifiedAddress = connection.isAddressHidden === true ? undefined : clientAddress;
    const client = { source, clientAddress, verifiedAddress, certificate };
    const request = {
      exchange,
      path,
      app: selectRoute(
        app,
        path,
        /^(?:COPY|MOVE)$/.test(exchange.method) ? headerValues(exchange.fields, 'destination') : [],
      ),
      publications,
      host,
      key,
      scheme,
      ...client,
    } as const;
    const authMethod = chooseAuthMethod(request);
    // The client was not asked for this host's certificate. A load balancer would not present one on any connection.
    const isReused = isForOtherHost && exchange instanceof Http2Exchange && !('x-forwarded-for' in exchange.headers);
    if (isReused && authMethod !== 'public' && acceptsCertificates(publications) && !hasCredentials(request))
      throw new HttpStatusError(421, 'This host needs a connection of its own.');
    const isWhole = authMethod === 'sign-in' && !this.#deps.authorizer.served.hasOwnRules(key);
    const authority = chooseAuthority({
      host,
      sent: exchange.headers.host ?? '',
      granted: isWhole ? 'upstream' : app === published ? 'published' : 'app',
      page: this.#deps.browsers.page,
      destination: connection.destination,
    });
    return { ...request, authMethod, authority };
  }

  /** Reports whether the request's cookie is that of a user who may open the app. */
  async #isMember(request: AppRequest): Promise<boolean> {
    const session = await authenticateAppRequest(request, this.#deps).catch((error: unknown) => {
      if (error instanceof HttpStatusError && error.status < 500) return undefined;
      throw error;
    });
    const { app, key } = request;
    return session !== undefined && this.#deps.authorizer.mayDial({ ...app, user: session.user, app: key });
  }

  /** Clears what the previous owner has left in the browser, which then repeats the request. */
  async #handOver(request: AppRequest, owner: string): Promise<void> {
    const { exchange, scheme, authority, host, path } = request;
    const domains = [...this.#deps.authorizer.served.apps.values()]
      .flatMap(({ options }) => options?.cookieDomain ?? [])
      .filter((domain) => `.${host}`.endsWith(`.${domain}`));
    const headers = [
      ['Location', `${scheme}://${authority}${path}`],
      ['Cache-Control', 'no-store'],
      ['Content-Length', '0'],
      ...completeHandover(request, owner, [...new Set(domains)]),
    ] as const;
    await exchange.respond({ status: 307, reason: undefined, headers: addCorsHeaders(headers, request) }, undefined);
    exchange.discardBody();
  }

  /** Returns undefined where no person at a browser can follow another: for programs, and hosts without a sign-in. */
  #findCookieOwners(request: AppRequest, { owner }: AppClient): CookieOwners | undefined {
    const { exchange, authMethod, host, path } = request;
    // Chromium's WebSockets have no `Sec-Fetch-*` headers, but do have the cookie.
    const isBrowser = !isFromProgram(exchange) || readAppCookie(request) !== '';
    const isGuest = authMethod === 'key' && isBrowser && this.#deps.authorizer.served.findApp(host) !== undefined;
    const person = isGuest ? GUEST : owner;
    return person === undefined ? undefined : new CookieOwners(person, exchange.headers.cookie, path);
  }

  #identifyVisitor(request: AppRequest): AppClient {
    const { clientAddress } = request;
    const admit = (
      publications: readonly PublishedDial[],
    ): { published: PublishedDial } & Pick<RouterDialRequest, 'key'> => {
      this.#keys.assertSource(request, publications[0]?.sources);
      const current = { ...request, publications };
      return (
        (request.authMethod === 'public' ? findPublicEntry(current) : undefined) ?? this.#keys.authenticate(current)
      );
    };
    const { published, key } = admit(request.publications);
    const visited = { ...published, leaf: request.app.leaf, node: request.app.node, port: request.app.port };
    const authorizeDial: AppClient['authorizeDial'] = async () => {
      const dial = await this.#deps.sessions.visit(visited).catch(() => undefined);
      // Check again: the host may have been removed, or its keys changed, while waiting for the registry.
      const current = this.#deps.authorizer.served.published.get(published.at);
      if (dial === undefined || current === undefined || current.passthrough === true)
        throw new HttpStatusError(503, 'This app is temporarily unavailable. Try again soon.');
      return { ...dial, key: admit([current]).key };
    };
    const grant = this.#grants.find(`${published.at} ${formatTarget(visited)} ${clientAddress}`, visited);
    return { user: '', assertion: '', id: `${clientAddress} ${key?.hash ?? ''}`, grant, authorizeDial };
  }

  async #identify(request: AppRequest): Promise<AppClient> {
    const { app, key, authMethod } = request;
    if (authMethod !== 'sign-in') return this.#identifyVisitor(request);
    const session = await authenticateAppRequest(request, this.#deps);
    const { user, login, tokenRoot, assertion, signedInUntilMs, ask, reauthorize } = session;
    // Rules with `mfa` do not close open connections, so none lasts longer than an ordinary login.
    const notAfterMs = Math.min(
      signedInUntilMs ?? session.notAfterMs,
      Date.now() + session.notAfterMs - session.issuedAtMs,
    );
    const target = { leaf: app.leaf, node: app.node, port: app.port };
    const authorizeDial = (): Promise<AuthorizedPublishedDial> =>
      Promise.resolve({ ...target, user, login, tokenRoot, userRequest: ask(target), reauthorize });
    const id = `${user} ${login}`;
    const grant = this.#grants.find(`${key} ${formatTarget(target)} ${id}`, { ...target, user, app: key });
    const denial = await grant?.findSecondFactorDenial({ ...target, app: key }, session);
    if (denial !== undefined) throw secondFactorRequired(request, this.#deps, denial);
    return { user, assertion, id, owner: session.owner, notAfterMs, grant, authorizeDial };
  }

  #route(request: AppRequest, client: AppClient, observed: ObservedRequest): UpstreamRoute {
    const { exchange, app, host, key, source } = request;
    const traceparent = observed.forwarding(request);
    const owners = this.#findCookieOwners(request, client);
    return {
      poolKey: `${host} ${key} ${this.#digest(app)} ${client.id} ${client.grant?.id ?? ''}`,
      serverKey: `${host} ${formatTarget(app)}`,
      dial: async (expectedDials) => {
        const path = request.authMethod === 'sign-in' ? 'web-app' : 'published-host';
        const spareLanes = isNavigation(exchange) ? LANES_FOR_PAGE : expectedDials;
        const appHost = key === host ? undefined : host;
        const order = { ...(await client.authorizeDial()), appHost, path, source, traceparent, spareLanes } as const;
        const transport = await dialUpstream(this.#deps.dials, order, (grant) => client.grant?.granted(grant));
        if (client.notAfterMs !== undefined)
          closeAtLoginExpiry(transport.stream, undefined, client.notAfterMs + GRACE_MS);
        return transport;
      },
      onSend: (connection) => observed.sent(connection),
      tls: upstreamTlsFor(request, this.#deps),
      http2: app.options?.protocol === 'http2',
      target: request.path,
      editBody: (head, body) => addManifestCredentials(request, head, body),
      editRequest: (fields, section) => {
        if (section !== 'headers') return removeProxyFields(fields, request);
        const traced = observed.propagate(fields);
        return buildAppRequestHeaders(owners ? removeForeignCookies(traced, owners) : traced, request, client);
      },
      editRetry: (sent, status) => respellDestination(sent, status, request),
      editResponse: (fields, section, status) => {
        if (section !== 'headers') return buildClientResponseFields(fields, request);
        observed.answered(status);
        if (asksForConnectionLogin(status, fields)) this.#connectionBound.set(host, true);
        const headers = buildClientResponseHeaders(fields, status, request);
        const ownership = client.owner === undefined ? [] : noteOwnership(request, client.owner);
        return [...ownership, ...(owners?.mark(headers) ?? headers)];
      },
    };
  }

  #digest(app: WebApp): string {
    const digest = this.#digests.get(app) ?? createHash('sha256').update(JSON.stringify(app)).digest('base64');
    this.#digests.set(app, digest);
    return digest;
  }

  #fail(exchange: HttpExchange, error: unknown, request: AppRequest | undefined, user: string): void {
    const failure = describeAppFailure(error, request);
    if (failure === undefined) {
      this.#deps.onFault('apps', error);
      const text = 'Internal error. See the root proxy log for details.\n';
      return exchange.fail(explainToBrowser(exchange, { status: 500, text, headers: [], cause: 'internal' }));
    }
    if (request === undefined) return exchange.fail(explainToBrowser(exchange, failure));
    const { status, cause, detail } = failure;
    // The path is not logged, because it may hold a secret.
    if (status >= 502) {
      const { host: app, source } = request;
      this.#deps.onFailure({ app, to: formatTarget(request.app), user, source, status, cause, detail });
    }
    const worded = isShareSite(request.app.leaf) ? rewordForShare(failure, request.app.port) : failure;
    const reply = { ...worded, headers: addCorsHeaders(failure.headers, request) };
    const { authMethod, host, path } = request;
    const origin = formatOrigin(request.scheme, this.#deps.browsers.page);
    const maySignIn = authMethod === 'key' && origin !== '' && this.#deps.authorizer.served.findApp(host) !== undefined;
    const signIn = maySignIn
      ? `${origin}/open/${host}#${encodeURIComponent(exchange.method === 'GET' ? path : '/')}`
      : undefined;
    const home = authMethod === 'sign-in' ? origin : '';
    exchange.fail(explainToBrowser(exchange, reply, { name: request.app.title ?? host, home, signIn }));
  }
}

function chooseScheme(source: string, isTls: boolean): AppRequest['scheme'] {
  return isLoopback(extractHost(source)) && !isTls ? 'http' : 'https';
}
