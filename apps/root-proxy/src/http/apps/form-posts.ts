/**
 * Lets an identity provider post a form to an app, as SAML and OpenID Connect's `form_post` do. Browsers omit the
 * session cookie from cross-site POSTs, so an app with `formPostOrigins` gets a copy of the cookie with
 * `SameSite=None`. The copy is accepted only for allowed form posts.
 */
import type { HeaderList } from '@xylem/http-proxy';
import { FORM_POST_COOKIE, splitCookies } from '../../auth/cookies.ts';
import { isFormPost, readOrigin } from './fetch-metadata.ts';
import type { AppRequest } from './types.ts';

type Request = Pick<AppRequest, 'app' | 'exchange' | 'path'>;

const COPY = new RegExp(`(?:^|; *)${FORM_POST_COOKIE}=([^;]*)`);

export function isAllowedFormPost(request: Request): boolean {
  const { formPostOrigins: origins, formPostPaths: paths } = request.app.options ?? {};
  if (origins === undefined || !isFormPost(request.exchange)) return false;
  const origin = readOrigin(request.exchange) ?? '';
  return origins.includes(nameOrigin(origin)) && (paths?.includes(request.path.replace(/\?.*/, '')) ?? true);
}

/**
 * Maps `Origin: null` to `hidden`, as the policy calls it. Any website can send this origin by setting
 * `Referrer-Policy: no-referrer`.
 */
export function nameOrigin(origin: string): string {
  return origin === 'null' ? 'hidden' : origin;
}

/** Returns the value of the session cookie, or an empty string. */
export function readAppCookie(request: Request): string {
  const { headers } = request.exchange;
  return splitCookies(headers).own || (isAllowedFormPost(request) ? (COPY.exec(headers.cookie ?? '')?.[1] ?? '') : '');
}

/**
 * Returns the Set-Cookie header for the `SameSite=None` copy of the session cookie, or no header if the browser's copy
 * is current.
 */
export function offerFormPostCookie({ app, exchange: { headers } }: Request): HeaderList {
  const own = app.options?.formPostOrigins === undefined ? '' : splitCookies(headers).own;
  if (own === '' || own === COPY.exec(headers.cookie ?? '')?.[1]) return [];
  return [['Set-Cookie', `${FORM_POST_COOKIE}=${own}; Path=/; HttpOnly; SameSite=None; Secure`]];
}
