const MAX_CHARACTERS = 256;
const REDACTED = 'REDACTED';
/** Text between slashes and dots that is long enough for a token. Nextcloud's share tokens have 15 characters. */
const LONG_RUN = /[^/.]{15,}/g;
const SEPARATOR = /[-_]|%20|(?<=[a-z]{2})(?=[A-Z][a-z]{2})/;
const WORD = /^(?:[A-Za-z][a-z]{0,13}|[A-Z]{1,8}|v?\d{1,8})$/;

/**
 * Returns a request's path for logs and spans. It has no query, credentials or parameters such as `;jsessionid`. Long
 * parts are replaced unless they consist of words, because webhooks and share links have their secret in the path.
 */
export function redactPath(target: string): string {
  const [whole = ''] = target.replace(/^https?:\/\/[^/?#]*/i, '').split(/[?#]/, 1);
  // The beginning of a secret that is cut short would not be recognized.
  const path =
    whole.length > MAX_CHARACTERS ? `${whole.slice(0, whole.lastIndexOf('/', MAX_CHARACTERS) + 1)}...` : whole;
  const isWords = (run: string): boolean => run.split(SEPARATOR).every((part) => part === '' || WORD.test(part));
  return path.replaceAll(/;[^/]*/g, '').replaceAll(LONG_RUN, (run) => (isWords(run) ? run : REDACTED)) || '/';
}
