import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { escapeHtml } from './pages.ts';
import type { Page } from './pages.ts';

/**
 * Posts the OpenID provider's response from the app's own origin, so that the form has the app's cookies and passes the
 * check of cross-origin requests. Only the web UI may ask for this page. Throws an HttpStatusError.
 *
 * @param location The callback's address, with the fields in its fragment.
 */
export function createCallbackForm(location: string): Page {
  const url = URL.parse(location);
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new HttpStatusError(
      400,
      'A form can be posted only to a web address. Set response_mode in the app to query.',
    );
  const inputs = [...new URLSearchParams(url.hash.slice(1))].map(
    ([name, value]) => `<input type="hidden" name="${escapeHtml(name)}" value="${escapeHtml(value)}">`,
  );
  url.hash = '';
  return {
    title: 'Signing in',
    html: `<form method="post" action="${escapeHtml(url.href)}">${inputs.join('')}</form>`,
    script: 'document.forms[0].submit();',
    // Without a referrer, the browser would hide the form's origin.
    referrerPolicy: 'strict-origin',
  };
}
