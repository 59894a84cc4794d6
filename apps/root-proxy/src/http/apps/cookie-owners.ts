/**
 * Keeps one person's app cookies from being sent for the next person at the browser. A request does not tell a cookie's
 * Path or Domain, without which it cannot be expired, so a marker cookie records them, together with the owner.
 */
import { hash } from 'node:crypto';
import { parseJson } from '@xylem/base';
import { headerValues } from '@xylem/http-proxy';
import type { HeaderField, HeaderList } from '@xylem/http-proxy';
import * as z from 'zod';
import { MARKER_PREFIX, OWNER_COOKIE, formatLastingCookie, isProxyCookie, parseCookies } from '../../auth/cookies.ts';

/** The owner of the cookies that an app sets for a key or a share link. */
export const GUEST = 'guest';
/** Bounds what `seen` markers add to every request. */
const MAX_SEEN = 16;
/** Bounds the Set-Cookie headers that expire a cookie whose Path is unknown. */
const FIRST_SEGMENTS = /^(?:\/[^/;]{0,100}){1,4}/;

/** Another host of the domain can plant a marker, so no field may hold a separator. */
const placeSchema = z.tuple([
  z.string().regex(/^[ -:<>-~\x80-\xff]*$/),
  z.string().regex(/^\/[ -:<-~\x80-\xff]*$/),
  z.string().regex(/^[\w.-]*$/),
  z.enum(['set', 'partitioned', 'seen']),
]);

/** Where a cookie is stored. For `seen`, the path is that of a request which carried the cookie. */
type Place = Readonly<z.output<typeof placeSchema>>;

interface Marker {
  readonly owner: string;
  readonly place: Place;
}

/** The cookies of one request, as they concern the person who makes it. */
export class CookieOwners {
  readonly #owner: string;
  readonly #path: string;
  /** In the browser's order, which is by descending length of Path, and then by age (RFC 6265, 5.4). */
  readonly #names: readonly string[];
  readonly #own: readonly Marker[];
  readonly #foreign: readonly Marker[];

  /** @param target The request's path and query. */
  constructor(owner: string, cookieHeader: string | undefined, target: string) {
    const cookies = parseCookies(cookieHeader);
    const markers = cookies.flatMap(([name, value]) => parseMarker(name, value) ?? []);
    this.#owner = owner;
    this.#path = target.replace(/\?.*/, '');
    this.#names = cookies.map(([name]) => name);
    this.#own = markers.filter((marker) => marker.owner === owner);
    this.#foreign = markers.filter((marker) => marker.owner !== owner);
  }

  /** Reports whether a cookie must be kept from the app. */
  hides(name: string): boolean {
    // Where a member has entered, a cookie without a marker is that member's.
    if (this.#owner === GUEST && this.#names.includes(OWNER_COOKIE))
      return this.#names.filter((each) => each === name).length > countMarkers(this.#own, name);
    return countMarkers(this.#foreign, name) > 0;
  }

  /** Adds markers to a response, and expires other people's marked cookies. A guest expires nothing. */
  mark(headers: HeaderList): HeaderList {
    const markers = headerValues(headers, 'set-cookie').flatMap((cookie) => this.#markSetCookie(cookie) ?? []);
    // The expiry comes first, because the app may set a new cookie in the same place.
    const upkeep = this.#owner === GUEST ? [] : [...this.#expireForeign(), ...this.#markSeen()];
    return [...upkeep.map(toField), ...headers, ...markers.map(toField)];
  }

  /** Expires every cookie that is not marked as the owner's. `domains` are those for which apps may set cookies. */
  expireOthers(domains: readonly string[]): HeaderList {
    const deep = this.#listPossiblyDeep();
    const places = this.#names
      .filter((name) => !isProxyCookie(name))
      .flatMap((name) => {
        const path = deep.includes(name) ? this.#path : '/';
        const isOwn = countMarkers(this.#own, name) > 0;
        return ['', ...(isOwn ? [] : domains)].map((domain): Place => [name, path, domain, 'seen']);
      });
    return [...new Set([...places.flatMap(expire), ...this.#expireForeign()])].map(toField);
  }

  #expireForeign(): string[] {
    return this.#foreign.flatMap(({ place }) => {
      const [, path, domain, kind] = place;
      const marker: Place = [nameMarker(place), kind === 'seen' ? '/' : path, domain, kind];
      return [...expire(place), ...expire(marker)];
    });
  }

  /** The marker copies the cookie's attributes, so that browsers send and drop both together. */
  #markSetCookie(cookie: string): string | undefined {
    const [pair = '', ...attributes] = cookie.split(';').map((part) => part.trim());
    const read = (pattern: RegExp): string | undefined =>
      attributes.flatMap((attribute) => pattern.exec(attribute)?.[1] ?? []).at(-1);
    const named = read(/^path\s*=\s*(.*)/i);
    const path = named?.startsWith('/') === true ? named : this.#path.replace(/\/?[^/]*$/, '') || '/';
    const domain = read(/^domain\s*=\s*\.?(.*)/i)?.toLowerCase() ?? '';
    const kind = read(/^(partitioned)\s*(?:=|$)/i) === undefined ? 'set' : 'partitioned';
    // A member's other cookies are in every request, so `expireOthers` finds them.
    if (this.#owner !== GUEST && path === '/' && domain === '' && kind === 'set') return undefined;
    const place: Place = [parseCookies(pair)[0]?.[0] ?? '', path, domain, kind];
    if (isProxyCookie(place[0])) return undefined;
    return [`${nameMarker(place)}=${this.#formatMarker(place)}`, ...attributes, 'HttpOnly'].join('; ');
  }

  /** Marks the cookies that no response was seen to set, such as those of a script. */
  #markSeen(): string[] {
    const markers = [...this.#own, ...this.#foreign];
    const room = MAX_SEEN - markers.filter(({ place }) => place[3] === 'seen').length;
    return this.#listPossiblyDeep()
      .filter((name) => countMarkers(markers, name) === 0)
      .slice(0, Math.max(0, room))
      .map((name): Place => [name, shorten(this.#path), '', 'seen'])
      .map((place) => formatLastingCookie(nameMarker(place), this.#formatMarker(place)));
  }

  /** A cookie that follows the owner's cookie has the Path `/` too. */
  #listPossiblyDeep(): readonly string[] {
    const earlier = this.#path === '/' ? [] : this.#names.slice(0, Math.max(0, this.#names.indexOf(OWNER_COOKIE)));
    return earlier.filter((name) => !isProxyCookie(name) && !name.startsWith('__Host-'));
  }

  #formatMarker(place: Place): string {
    return `${this.#owner}.${Buffer.from(JSON.stringify(place)).toString('base64url')}`;
  }
}

/** A `__Host-` cookie gets a `__Host-` marker, so that other hosts stay unable to affect it. */
function nameMarker(place: Place): string {
  const prefix = /^__Host-/i.test(place[0]) ? '__Host-' : '';
  return prefix + MARKER_PREFIX + hash('sha256', JSON.stringify(place), 'base64url').slice(0, 11);
}

function parseMarker(name: string, value: string): Marker | undefined {
  if (!name.includes(MARKER_PREFIX)) return undefined;
  const [owner = '', encoded = ''] = value.split('.');
  const place = placeSchema.safeParse(parseJson(Buffer.from(encoded, 'base64url').toString())).data;
  return place !== undefined && nameMarker(place) === name && !isProxyCookie(place[0]) ? { owner, place } : undefined;
}

function countMarkers(markers: readonly Marker[], name: string): number {
  return markers.filter(({ place }) => place[0] === name).length;
}

function expire([name, path, domain, kind]: Place): string[] {
  const scope = `${domain === '' ? '' : `; Domain=${domain}`}${kind === 'partitioned' ? '; Partitioned' : ''}`;
  // Browsers ignore a cookie that has neither a name nor a value.
  return (kind === 'seen' ? listMatchingPaths(path) : [path]).map(
    (each) => `${name}=0; Path=${each}; Max-Age=0; SameSite=None; Secure${scope}`,
  );
}

/** Returns the Paths of the cookies that a request for `path` carries. */
function listMatchingPaths(whole: string): string[] {
  const path = shorten(whole);
  const starts = [...path.matchAll(/\//g)].flatMap(({ index }) => [path.slice(0, index), path.slice(0, index + 1)]);
  return [...new Set([...starts, path])].filter(Boolean);
}

function shorten(path: string): string {
  return FIRST_SEGMENTS.exec(path)?.[0] ?? '/';
}

function toField(cookie: string): HeaderField {
  return ['Set-Cookie', cookie];
}
