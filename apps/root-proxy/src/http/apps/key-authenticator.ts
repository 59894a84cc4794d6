/** Authenticates the requests that present the key of an app or a published host, and turns a share link into a cookie. */
import { PUBLICATION_KEY_PREFIX, isFromSources, isUnambiguousPath, SHARE_LINK_PATH } from '@xylem/api';
import type { AuditLog } from '@xylem/audit';
import { RateQuota } from '@xylem/base';
import type { PublishedDial } from '@xylem/proxy/auth/authorizer';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { addressLimitKey } from '@xylem/service';
import type { registry } from '@xylem/wire/registry';
import { formatSessionCookie } from '../../auth/cookies.ts';
import {
  acceptsCertificates,
  findCertificateKey,
  findKey,
  hasKeyHeader,
  readAuthorizationKey,
} from '../../published/keys.ts';
import { explainCrossSiteRefusal, isForbiddenCrossOrigin } from './cors.ts';
import { isFromProgram, isOwnForm } from './fetch-metadata.ts';
import { createShareLinkPage, sendPage } from './pages.ts';
import type { AppRequest } from './types.ts';
import { readAppCookie } from './form-posts.ts';
import { foldHeaderName, headerValues } from '@xylem/http-proxy';

const WRONG_KEYS = { perSecond: 0.2, burst: 20 };
const MAX_TRACKED = 10_000;
/** How long a link's cookie outlasts its key, so that the guest is told that the link has expired. */
const EXPIRED_COOKIE_MS = 30 * 86_400_000;
const INVALID =
  'This key or link is wrong, has expired or was revoked. Ask the person who gave it to you for a new one.';
const MISSING =
  'This site needs a key. Open your share link, or send the key in the Xylem-Key header or as a password.';

function adviseOnForm({ exchange }: AppRequest): string {
  return isOwnForm(exchange)
    ? ' Your form has not been sent. To send it, open a valid link in another tab, then reload this page.'
    : '';
}

/** Returns text to append to a request for credentials, if the host has certificate keys. */
export function adviseOnCertificate({ publications, certificate }: AppRequest): string {
  if (!acceptsCertificates(publications)) return '';
  return certificate === undefined
    ? '\nThis site also accepts client certificates, but none arrived. A CDN or proxy that terminates TLS does not pass them on.'
    : '\nThis site also accepts client certificates. Yours may have been revoked, or be for another site.';
}

/** Nextcloud's clients offer to choose a client certificate only after status 400, which is how nginx asks for one. */
export function keyRequired(
  { app, exchange }: AppRequest,
  text: string,
  challenge: Readonly<Record<string, string>>,
): HttpStatusError {
  return app.missingKeyStatus === '400' && isFromProgram(exchange)
    ? new HttpStatusError(400, text)
    : new HttpStatusError(401, text, challenge);
}

/** Reports whether the keys belong to an app in the policy. Unlike a published host, it has options and a sign-in. */
function isSharedApp({ publications, host }: AppRequest): boolean {
  return publications[0]?.at !== host;
}

/** Ignores the query string, because mail and chat programs add tracking parameters to links. */
export function isShareLink({ path }: AppRequest): boolean {
  return path.split('?', 1)[0] === SHARE_LINK_PATH;
}

/**
 * Reports whether a request for an app is to be authenticated by a key. Returns false if the request has an access
 * token.
 */
export function presentsKey(request: Pick<AppRequest, 'app' | 'exchange' | 'path'>): boolean {
  const { headers } = request.exchange;
  if (headers['xylem-authorization'] !== undefined) return false;
  return hasKeyHeader(headers) || readAppCookie(request).startsWith(PUBLICATION_KEY_PREFIX);
}

export function isWithinPrefix(path: string, prefix: string): boolean {
  return path === prefix || path.startsWith(prefix.endsWith('/') ? prefix : `${prefix}/`);
}

interface PresentedKey {
  readonly key: registry.PublicationKey;
  readonly published: PublishedDial;
}

/**
 * Throws an HttpStatusError if the request's path is outside `prefix`, or is ambiguous enough that an upstream server
 * might resolve it differently.
 */
function assertWithinPrefix({ path: target, exchange }: AppRequest, prefix: string): void {
  const path = target.replace(/\?.*/, '');
  // Some frameworks route by these headers instead of the path.
  const isOverridden = exchange.fields.some(([name]) => /^x-(?:original|rewrite)-ur[il]$/.test(foldHeaderName(name)));
  if (isOverridden || !isUnambiguousPath(path))
    throw new HttpStatusError(
      400,
      'This key is limited to a path, so the request must have no dot segments, encoded separators or headers that replace the path.',
    );
  if (!isWithinPrefix(path, prefix))
    throw new HttpStatusError(403, `This key or link opens only ${prefix} and the paths below it.`);
  // WebDAV's COPY and MOVE write to a second path.
  for (const url of headerValues(exchange.fields, 'destination')) {
    const destination = url.replace(/^https?:\/\/[\w.:[\]-]+/i, '');
    if (!isUnambiguousPath(destination) || !isWithinPrefix(destination, prefix))
      throw new HttpStatusError(403, `With this key or link, Destination must be a plain path within ${prefix}.`);
  }
}

export class KeyAuthenticator {
  readonly #audit: Pick<AuditLog, 'record'>;
  readonly #byAddress = new RateQuota(WRONG_KEYS, MAX_TRACKED);
  /** Keeps clients with many addresses from flooding the audit log. */
  readonly #auditedByHost = new RateQuota(WRONG_KEYS, MAX_TRACKED);

  constructor(audit: Pick<AuditLog, 'record'>) {
    this.#audit = audit;
  }

  /**
   * Returns the request's key. Throws an HttpStatusError if the key is missing, invalid or not allowed for this
   * request.
   */
  authenticate(request: AppRequest): PresentedKey {
    const { headers, fields } = request.exchange;
    const cookie = readAppCookie(request);
    const authorization = fields.map(readAuthorizationKey).find(Boolean) ?? '';
    const bearer = /^bearer /i.test(headers.authorization ?? '') ? authorization : '';
    const explicit = String(headers['xylem-key'] ?? '') || bearer;
    // Prevent CSRF: browsers also attach cookies and Basic credentials to cross-site requests.
    if (explicit === '' && isForbiddenCrossOrigin(request))
      throw new HttpStatusError(
        403,
        `Cross-site requests are not allowed. Programs must send the key in the Xylem-Key header.${isSharedApp(request) ? ` ${explainCrossSiteRefusal(request)}` : ''}`,
      );
    // git sends credentials only after a Basic challenge. If a key was already sent in a header or cookie, use Bearer,
    // because a browser's password prompt would hide the error message.
    const scheme = explicit === '' && cookie === '' ? 'Basic' : 'Bearer';
    const presented =
      explicit === ''
        ? this.#verify(request, [authorization, cookie], scheme, request.certificate)
        : this.#verify(request, [explicit], scheme);
    if (presented.key.pathPrefix !== undefined) assertWithinPrefix(request, presented.key.pathPrefix);
    return presented;
  }

  /** Throws an HttpStatusError unless the client's address is in `sources`. */
  assertSource(request: AppRequest, sources: readonly string[] | undefined, publishedKey?: string): void {
    const { host, source, verifiedAddress } = request;
    if (isFromSources(sources, verifiedAddress)) return;
    this.#record(host, { source, cause: 'source not allowed', ...(publishedKey !== undefined && { publishedKey }) });
    const cause =
      verifiedAddress === undefined
        ? 'your address is unknown, because the request came through a proxy that is not listed in http.balancers'
        : `your address, ${verifiedAddress}, is not in any of them`;
    const what = publishedKey === undefined ? 'This site opens' : 'This key works';
    throw new HttpStatusError(403, `${what} only from certain networks, and ${cause}.`);
  }

  #record(host: string, details: Readonly<Record<string, string>>): void {
    if (this.#auditedByHost.take(host, performance.now()).kind === 'granted')
      this.#audit.record({ kind: 'published.refused', outcome: 'denied', actor: 'anonymous', subject: host, details });
  }

  /**
   * Serves the page behind a share link, and exchanges the link's key for a cookie. A script reads the key from the URL
   * fragment and posts it, so link previews never send the key.
   *
   * @param home The web UI's origin, or empty if the host has no sign-in.
   * @param isMember Whether the browser's cookie already opens the app for a user. That cookie is kept.
   */
  async serveShareLink(request: AppRequest, home = '', isMember = false): Promise<void> {
    const { exchange } = request;
    if (exchange.method !== 'POST') return sendPage(exchange, 200, createShareLinkPage(home));
    const secret = String(exchange.headers['xylem-key'] ?? '');
    const { expiresAtMs, pathPrefix = '/' } = this.#verify(request, [secret], 'Bearer').key;
    const cookie = formatSessionCookie(secret, expiresAtMs + EXPIRED_COOKIE_MS, exchange.headers, 'Lax');
    await exchange.respond(
      {
        status: 204,
        reason: undefined,
        headers: [
          ...(isMember ? [] : [['Set-Cookie', cookie] as const]),
          ['Xylem-Path', pathPrefix],
          ['Cache-Control', 'no-store'],
        ],
      },
      undefined,
    );
    exchange.discardBody();
  }

  /**
   * Returns the first valid key, or throws. Only failures are rate limited, because all clients behind a reverse proxy
   * share one address and valid keys must keep working.
   */
  #verify(
    request: AppRequest,
    secrets: readonly string[],
    scheme: 'Basic' | 'Bearer',
    certificate?: string,
  ): PresentedKey {
    const challenge = { 'WWW-Authenticate': `${scheme} realm="${request.host}"` };
    const find = (match: (published: PublishedDial) => registry.PublicationKey | undefined): PresentedKey[] =>
      request.publications.flatMap((published) => {
        const key = match(published);
        return key === undefined ? [] : { key, published };
      });
    const keys = [
      ...secrets.filter(Boolean).flatMap((secret) => find((published) => findKey(published, secret))),
      // An unknown certificate is no failed attempt, because a CDN may present its own.
      ...find((published) => findCertificateKey(published, certificate)),
    ];
    if (!secrets.some(Boolean) && keys.length === 0)
      throw keyRequired(request, MISSING + adviseOnForm(request) + adviseOnCertificate(request), challenge);
    const unexpired = keys.filter(({ key }) => key.expiresAtMs > Date.now());
    const valid = unexpired.find(({ key }) => isFromSources(key.sources, request.verifiedAddress)) ?? unexpired[0];
    if (valid !== undefined) {
      this.assertSource(request, valid.key.sources, valid.key.name);
      return valid;
    }
    const { host, source, clientAddress } = request;
    const permit = this.#byAddress.take(`${host} ${addressLimitKey(clientAddress)}`, performance.now());
    if (permit.kind === 'refused')
      throw new HttpStatusError(429, `Too many wrong keys. ${INVALID}`, {
        'Retry-After': String(Math.ceil(permit.retryAfterMs / 1_000)),
      });
    const [expired] = keys;
    const details: Record<string, string> =
      expired === undefined
        ? { source, cause: 'unknown key' }
        : { source, cause: 'expired key', publishedKey: expired.key.name };
    this.#record(host, details);
    throw keyRequired(request, INVALID + adviseOnForm(request), challenge);
  }
}
