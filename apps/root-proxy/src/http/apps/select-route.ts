/** Selects the upstream for a request to an app with routes. The path is forwarded as the client sent it. */
import { formatTarget } from '@xylem/base';
import { indexRoutes } from '@xylem/policy';
import type { WebApp } from '@xylem/policy';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import { isWithinPrefix } from './key-authenticator.ts';

/** Matches a path that one of `NORMALIZATIONS` may change. */
const UNUSUAL = /[%\\;#]|\/[/.]/;

/** What a server may do to a path before it reads it. Each server takes some of these steps. */
const NORMALIZATIONS: readonly ((path: string) => string)[] = [
  (path) => path.replace(/#.*/s, ''),
  removeParameters,
  // Some servers decode only dots, some everything but separators, and some decode twice.
  (path) => decodeAscii(path, /%2e/gi),
  (path) => decodeAscii(path, /%(?!2f|5c|3b|25)[0-7][0-9a-f]/gi),
  (path) => decodeAscii(path, /%[0-7][0-9a-f]/gi),
  (path) => decodeAscii(path, /%[0-7][0-9a-f]/gi),
  (path) => path.replaceAll('\\', '/'),
  removeParameters,
  // `new URL(path, base)` reads the first segment after two slashes as a host.
  (path) => path.replace(/^\/{2,}[^/]*/, ''),
  (path) => path.replaceAll(/\/{2,}/g, '/'),
  removeDotSegments,
];

/** The total length of a path's readings, which bounds the work for one request. */
const MAX_READ_CHARACTERS = 65_536;

/**
 * Returns the app with the upstream of the longest matching route, or the app itself. Throws an HttpStatusError if a server
 * could read the path as one that belongs to another route.
 *
 * @param target The request target in origin form.
 * @param destinations The `Destination` headers of a WebDAV COPY or MOVE, which must belong to the same upstream.
 */
export function selectRoute(app: WebApp, target: string, destinations: readonly string[] = []): WebApp {
  if (app.options?.routes === undefined) return app;
  const routes = [...indexRoutes(app)];
  // Routes are sorted by path, so the last match is the longest.
  const match = (path: string): WebApp => routes.findLast(([route]) => isWithinPrefix(path, route.path))?.[1] ?? app;
  const [path = ''] = target.split('?', 1);
  const selected = match(path);
  const readings = new Set([path]);
  for (const normalize of UNUSUAL.test(path) ? NORMALIZATIONS : []) {
    for (const reading of [...readings]) readings.add(normalize(reading));
    if ([...readings].reduce((sum, { length }) => sum + length, 0) > MAX_READ_CHARACTERS) throw ambiguousPathError();
  }
  if ([...readings].some((reading) => match(reading) !== selected)) throw ambiguousPathError();
  const others = destinations.map((url) => selectRoute(app, url.replace(/^https?:\/\/[^/]*/i, '')));
  // RFC 4918, 9.9.4 has this status for a destination on another server.
  if (others.some((other) => formatTarget(other) !== formatTarget(selected)))
    throw new HttpStatusError(
      502,
      'The destination belongs to another route of the app. Upload the file there instead.',
    );
  return selected;
}

function ambiguousPathError(): HttpStatusError {
  return new HttpStatusError(
    400,
    'This path could belong to more than one route of the app. Write it without dot segments, repeated slashes, semicolons or needless percent-encoding.',
  );
}

function decodeAscii(path: string, escapes: RegExp): string {
  return path.replaceAll(escapes, (escape) => decodeURIComponent(escape));
}

function removeParameters(path: string): string {
  return path.replaceAll(/;[^/]*/g, '');
}

function removeDotSegments(path: string): string {
  const segments: string[] = [];
  for (const segment of path.split('/').slice(1)) {
    if (segment === '..') segments.pop();
    else if (segment !== '.') segments.push(segment);
  }
  return `/${segments.join('/')}`;
}
