/** The parts of an authorization request that are handled outside the library. */
import { isRecentLogin } from '../../accounts/users/issue-times.ts';
import type { Issuers } from './issuers.ts';
import { formatAppOrigin } from './redirect-uris.ts';
import type { Login } from './sign-ins.ts';

export const RESPONSE_MODES = ['query', 'fragment', 'form_post'];

/**
 * Removes the demand for a new sign-in, which the web UI reports as met, and returns whether it did so. A tab that was
 * left open reports this for as long as it lives, so the login must also be recent. The app can check `auth_time`.
 */
export function dropReauthentication(params: URLSearchParams, login: Pick<Login, 'issuedAtMs'> | undefined): boolean {
  if (login === undefined || !isRecentLogin(login.issuedAtMs)) return false;
  params.delete('max_age');
  const prompts = params.get('prompt')?.split(' ') ?? [];
  if (prompts.includes('login')) params.set('prompt', prompts.filter((each) => each !== 'login').join(' '));
  return true;
}

/** Returns an error response (RFC 6749, 4.1.2.1). The library must have accepted the request's redirect address. */
export function formatErrorResponse(params: URLSearchParams, issuer: string, error: string): string {
  const url = new URL(params.get('redirect_uri') ?? '');
  const state = params.get('state');
  const fields = new URLSearchParams({ error, ...(state && { state }), iss: issuer });
  if (params.get('response_mode') === 'fragment') url.hash = fields.toString();
  else for (const [name, value] of fields) url.searchParams.set(name, value);
  return url.href;
}

/** Has the library put the fields of a `form_post` into the fragment, and returns whether the app asked for one. */
export function replaceFormPost(params: URLSearchParams): boolean {
  if (params.getAll('response_mode').join() !== 'form_post') return false;
  params.set('response_mode', 'fragment');
  return true;
}

/**
 * A `form_post` comes from the app's origin at the current port, and an app takes no form from another origin. A callback
 * at any of the server's ports therefore moves there. At other ports of the app's host, another program expects it.
 */
export function chooseFormTarget(target: string, host: string, issuers: Pick<Issuers, 'all' | 'current'>): string {
  const { origin } = new URL(target);
  const isOwn = issuers.all.some((issuer) => formatAppOrigin(host, issuer) === origin);
  return isOwn ? formatAppOrigin(host, issuers.current) : target;
}

/** Gives a response the scheme and the port of `target`, which is all in which the app's own address may differ. */
export function redirectTo(target: string, response: string): string {
  const [url, { protocol, port }] = [new URL(response), new URL(target)];
  return Object.assign(url, { protocol, port }).href;
}

/** Returns the description in an error response of the library. */
export function readErrorDescription(location: string): string {
  const { hash, search } = new URL(location);
  const fields = new URLSearchParams((hash || search).slice(1));
  return fields.get('error_description') ?? fields.get('error') ?? '';
}
