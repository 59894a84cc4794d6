/** Parses and serializes the entries of a policy's `apps` section. */
import { X509Certificate } from 'node:crypto';
import { compareText, parseDuration, quoteAscii, suggest } from '@xylem/base';
import * as z from 'zod';
import type { AppOptions, AppRoute, AppTrust, WebApp } from '../rules/types.ts';
import { formatAppTarget, parseApp } from './grammar.ts';
import { APP_RULES, WILDCARD_APPS } from '../rules/capabilities.ts';
import { decodeAppKey, encodeAppKey, isWildcard } from '../rules/wildcards.ts';

const MAX_ENTRIES = 64;
const MAX_HEADER_VALUE_LENGTH = 8_192;
const MAX_ROUTES = 32;
const MAX_TITLE_LENGTH = 60;
/** No revocation is kept longer than this. */
const MAX_SIGN_IN_TTL_MS = 30 * 24 * 3_600_000;
const UPSTREAM_URL = /^(https?):\/\/([^/:]+)(:[^/]*)?\/?$/i;
const AUTHORITY = /^(?:[a-z0-9_](?:[a-z0-9_.-]{0,252})|\[[0-9a-f:.]{2,45}\])(?::[1-9]\d{0,4})?$/i;
/** One or more segments that every client and server reads alike. Paths under `/.xylem` belong to the root proxy. */
const ROUTE_PATH = /^(?=.{2,200}$)(?!\/\.xylem(?:\/|$))(?:\/(?!\.\.?(?:\/|$))[\w.~@:+-]+)+$/;
const HEADER_NAME = /^[!#$%&'*+.^_`|~0-9A-Za-z-]{1,256}$/;
/** Headers that frame a message, apply to one connection, or identify the user. */
const RESERVED_HEADER =
  /^(?:host|content-length|transfer-encoding|connection|keep-alive|te|trailer|upgrade|expect|http2-settings|proxy-connection|xylem[-_].*)$/i;
const ORIGIN_REMEDY = 'write a scheme and host without a path, such as https://ui.apps.example';
const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/**
 * Returns a schema for a string that `convert` validates and normalizes. `convert` returns undefined for invalid input.
 */
function checked(what: string, remedy: string, convert: (text: string) => string | undefined) {
  return z.string().transform((text, context) => {
    const value = convert(text);
    if (value !== undefined) return value;
    context.addIssue({
      code: 'custom',
      message: `invalid ${what} ${quoteAscii(text)}; ${remedy}`,
      params: { namesOption: true },
    });
    return z.NEVER;
  });
}

/** Returns a schema for a list. A single value is accepted as a list of one element. */
function listOf(element: z.ZodType<string, string>) {
  return z.preprocess(
    (value) => (typeof value === 'string' ? [value] : value),
    z.array(element).min(1).max(MAX_ENTRIES),
  );
}

function authority(what: string) {
  return checked(what, 'write a host name or IP address with an optional port, such as localhost:3000', (text) =>
    AUTHORITY.test(text) ? text.toLowerCase() : undefined,
  );
}

const upstream = z.string().transform((text, context) => {
  const [, scheme, host, port] = UPSTREAM_URL.exec(text) ?? [];
  const isHttps = scheme?.toLowerCase() === 'https';
  const target = parseApp(scheme === undefined ? text : `${host}${port ?? (isHttps ? ':443' : ':80')}`);
  if (target.ok) return { target: target.value, isHttps };
  const urlProblem = `invalid app target ${quoteAscii(text)}; write an http:// or https:// URL without a path, such as https://pve.berlin:8006`;
  context.addIssue({ code: 'custom', message: text.includes('://') ? urlProblem : target.why });
  return z.NEVER;
});

const pin = checked('pin', "write the certificate's SHA-256 fingerprint as sha256: and 64 hex digits", (text) => {
  const digits = text.replace(/^sha256:/i, '').replaceAll(':', '');
  return /^[0-9a-f]{64}$/i.test(digits) ? `sha256:${digits.toLowerCase()}` : undefined;
});

const ca = z.string().refine((text) => text === 'system' || isCertificateBundle(text), {
  error: 'invalid ca; write system, or the CA certificates as PEM (after "ca: |") without a private key',
});

const origin = (what: string, keyword?: string): z.ZodType<string, string> =>
  checked(what, ORIGIN_REMEDY, (text) => (text === keyword ? text : toWebOrigin(text)));

function toWebOrigin(text: string): string | undefined {
  const url = URL.parse(text);
  const isOrigin = url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`;
  return isOrigin && !text.includes('*') ? url.origin : undefined;
}

/** Reports whether this is the origin of a browser extension or a packaged app, such as `capacitor://localhost`. */
export function hasOwnScheme(text: string): boolean {
  return /^(?!(?:https?|wss?|ftp|file):)[a-z][a-z0-9+.-]{0,63}:\/\/[\w.-]{1,253}\/?$/i.test(text);
}

const corsOrigin = checked('CORS origin', ORIGIN_REMEDY, (text) =>
  hasOwnScheme(text) ? text.toLowerCase().replace(/\/$/, '') : toWebOrigin(text),
);

const flag = z
  .string()
  .toLowerCase()
  .pipe(z.enum(['true', 'false']));

const headers = z.record(z.string(), z.string()).transform((fields, context) => {
  const entries = Object.entries(fields);
  const problems = entries.flatMap(([name, value]) => headerProblem(name, value) ?? []);
  if (entries.length > MAX_ENTRIES) problems.push(`an app has more than ${MAX_ENTRIES} extra headers`);
  for (const message of problems) context.addIssue({ code: 'custom', message });
  return fields;
});

const title = checked('title', `write one line of 1 to ${MAX_TITLE_LENGTH} characters`, (text) =>
  text.trim() === '' || text.length > MAX_TITLE_LENGTH || /[\p{Cc}\p{Bidi_Control}]/u.test(text)
    ? undefined
    : text.trim(),
);

const signInTtl = checked('signInTtl', 'write a duration of at most 30d, such as 14d', (text) => {
  const ms = parseDuration(text) ?? 0;
  return ms > 0 && ms <= MAX_SIGN_IN_TTL_MS ? text : undefined;
}).transform(parseDuration);

/** The keys that describe how to connect to one upstream. A route has its own, and shares all others with its app. */
const upstreamShape = {
  upstream,
  ca: ca.optional(),
  pin: listOf(pin).optional(),
  serverName: checked('serverName', 'write a host name or IP address without a port', (text) =>
    /^(?:[a-z0-9_][a-z0-9_.-]{0,252}|[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*)$/i.test(text) ? text.toLowerCase() : undefined,
  ).optional(),
  protocol: z.enum(['http1', 'http2']).optional(),
};

/** The keys of a route that is written as a mapping. */
export const ROUTE_KEYS: readonly string[] = Object.keys(upstreamShape);

export const toMapping = (value: unknown): unknown => (typeof value === 'string' ? { upstream: value } : value);

const routes = z
  .record(z.string(), z.preprocess(toMapping, z.strictObject(upstreamShape)))
  .transform((written, context): readonly AppRoute[] => {
    const entries = Object.entries(written).sort(([a], [b]) => compareText(a, b));
    const report = (message: string): void =>
      context.addIssue({ code: 'custom', message, params: { namesOption: true } });
    if (entries.length > MAX_ROUTES) report(`an app has more than ${MAX_ROUTES} routes`);
    return entries.map(([path, { upstream: parsed, ca: caText, pin: pins, ...options }]) => {
      if (!ROUTE_PATH.test(path))
        report(
          `invalid route ${quoteAscii(path)}; write a path such as /api or /v1/files, outside /.xylem, without a final slash, wildcards or percent-encoding`,
        );
      if (!parsed.isHttps && (caText ?? pins ?? options.serverName) !== undefined)
        report(`the route ${quoteAscii(path)} has ca, pin or serverName, which need an https:// upstream`);
      if (caText !== undefined && pins !== undefined)
        report(`the route ${quoteAscii(path)} has both ca and pin; keep one of them`);
      return {
        path,
        ...parsed.target,
        options: parsed.isHttps ? { ...options, trust: toTrust(caText, pins) } : options,
      };
    });
  });

const appShape = {
  ...upstreamShape,
  routes: routes.optional(),
  hostHeader: authority('hostHeader').optional(),
  requestHeaders: headers.optional(),
  responseHeaders: headers.optional(),
  corsOrigins: listOf(corsOrigin).optional(),
  embedOrigins: listOf(origin('entry in embedOrigins')).optional(),
  cookieDomain: checked(
    'cookieDomain',
    "write a domain that contains the app's host name, such as apps.example",
    (text) => /^\.?((?:[a-z0-9_-]{1,63}\.){1,16}[a-z0-9-]{1,63})$/.exec(text.toLowerCase())?.[1],
  ).optional(),
  formPostOrigins: listOf(origin('entry in formPostOrigins', 'hidden')).optional(),
  formPostPaths: listOf(
    checked('entry in formPostPaths', 'write a path without a query, such as /saml/acs', (text) =>
      /^\/[^\s?#]*$/.test(text) ? text : undefined,
    ),
  ).optional(),
  rewriteHosts: listOf(authority('entry in rewriteHosts')).optional(),
  title: title.optional(),
  signInTtl: signInTtl.optional(),
  exclusive: flag.optional(),
  plainIdentityHeaders: flag.optional(),
  webdav: flag.optional(),
  missingKeyStatus: z.enum(['400', '401']).optional(),
};

/** The keys of an app that is written as a mapping. */
export const APP_KEYS: readonly string[] = Object.keys(appShape);

/** An app, written as its upstream alone or as a mapping with options. */
export const appSchema = z
  .preprocess(toMapping, z.strictObject(appShape))
  .transform(({ upstream: { target, isHttps }, title: shown, signInTtl: signInTtlMs, ...keys }, context): WebApp => {
    const { ca: caText, pin: pins, exclusive, plainIdentityHeaders, webdav, missingKeyStatus, ...remaining } = keys;
    const { routes: listed = [], ...others } = remaining;
    const rest = {
      ...others,
      ...(exclusive === 'true' && { exclusive }),
      ...(listed.length > 0 && { routes: listed }),
    };
    const name = formatAppTarget(target);
    if (!isHttps && (caText ?? pins ?? rest.serverName) !== undefined) {
      const unset = Object.entries({ ca: caText, pin: pins, serverName: rest.serverName })
        .flatMap(([option, value]) => (value === undefined ? [] : `--unset ${option}`))
        .join(' ');
      const { command } = suggest('edit-app', `HOST http://${name} ${unset}`);
      const message = `${name} has ca, pin or serverName, which need HTTPS; write upstream: https://${name}, or remove them, as in: ${command}`;
      context.addIssue({ code: 'custom', message });
    }
    if (caText !== undefined && pins !== undefined)
      context.addIssue({ code: 'custom', message: `${name} has both ca and pin; keep one of them` });
    if (rest.formPostPaths !== undefined && rest.formPostOrigins === undefined)
      context.addIssue({
        code: 'custom',
        message: `${name} has formPostPaths but no formPostOrigins; add the identity provider's origin to formPostOrigins`,
      });
    if (rest.formPostPaths === undefined && rest.formPostOrigins?.includes('hidden') === true)
      context.addIssue({
        code: 'custom',
        message: `${name} accepts form posts with a hidden origin, which any website can send; limit them to the app's login path with formPostPaths (--form-post-path)`,
      });
    const options: AppOptions = isHttps ? { ...rest, trust: toTrust(caText, pins) } : rest;
    const app = {
      ...target,
      ...(shown && { title: shown }),
      ...(signInTtlMs && { signInTtlMs }),
      ...(plainIdentityHeaders === 'true' && { plainIdentityHeaders: true as const }),
      ...(webdav === 'true' && { webdav: true as const }),
      ...(missingKeyStatus && { missingKeyStatus }),
    };
    return Object.keys(options).length === 0 ? app : { ...app, options };
  });

function toTrust(caText: string | undefined, pins: readonly string[] | undefined): AppTrust {
  if (caText !== undefined) return { kind: 'ca', pem: caText === 'system' ? undefined : caText };
  return pins === undefined ? { kind: 'first-use' } : { kind: 'pin', fingerprints: pins };
}

function headerProblem(name: string, value: string): string | undefined {
  if (!HEADER_NAME.test(name)) return `invalid header name ${quoteAscii(name)}; use letters, digits and hyphens`;
  if (RESERVED_HEADER.test(name))
    return `the header ${name} cannot be set${/^host$/i.test(name) ? '; use hostHeader' : ', because Xylem manages it'}`;
  // Leave the header value out of the error message, because it may be a secret.
  return /\p{Cc}/u.test(value) || value.length > MAX_HEADER_VALUE_LENGTH || value !== value.trim()
    ? `invalid value for the header ${name}; write one line of at most ${MAX_HEADER_VALUE_LENGTH} characters, without surrounding spaces`
    : undefined;
}

function isCertificateBundle(text: string): boolean {
  const blocks = text.match(PEM_CERTIFICATE) ?? [];
  try {
    const certificates = blocks.map((block) => new X509Certificate(block));
    return certificates.length > 0 && text.split('-----BEGIN').length === blocks.length + 1;
  } catch {
    return false;
  }
}

/**
 * Serializes the apps that use HTTPS or options. They are sent apart from the rest of the policy, so that a root proxy
 * that does not know an option ignores only the apps that use it.
 */
export function encodeAppsWithOptions(apps: ReadonlyMap<string, WebApp> | undefined): string {
  const entries = [...(apps ?? [])].flatMap(([host, app]) => {
    if (app.options === undefined) return [];
    const { routes: listed } = app.options;
    const written = {
      ...encodeUpstream(app),
      routes: listed && Object.fromEntries(listed.map((route) => [route.path, encodeUpstream(route)])),
      ...(app.isRestricted && { requires: APP_RULES }),
      ...(isWildcard(host) && { requires: WILDCARD_APPS }),
    };
    return [[encodeAppKey(host), written]];
  });
  return entries.length === 0 ? '' : JSON.stringify(entries);
}

function encodeUpstream(app: WebApp): object {
  const { trust, ...rest } = app.options ?? {};
  return {
    upstream: `${trust === undefined ? 'http' : 'https'}://${formatAppTarget(app)}`,
    ...(trust?.kind === 'ca' ? { ca: trust.pem ?? 'system' } : {}),
    ...(trust?.kind === 'pin' ? { pin: trust.fingerprints } : {}),
    ...rest,
  };
}

/** Parses the output of `encodeAppsWithOptions`. An app with options from a later release is listed as unreadable. */
export function decodeAppsWithOptions(text: string): {
  readonly apps: ReadonlyMap<string, WebApp>;
  readonly unreadable: readonly string[];
} {
  const [apps, unreadable] = [new Map<string, WebApp>(), [] as string[]];
  try {
    const entries = z.array(z.tuple([z.string(), z.looseObject({})])).parse(JSON.parse(text || '[]'));
    for (const [host, { requires = APP_RULES, ...written }] of entries) {
      const app = requires === APP_RULES || requires === WILDCARD_APPS ? appSchema.safeParse(written).data : undefined;
      const key = requires === WILDCARD_APPS ? decodeAppKey(host) : host;
      if (app === undefined) unreadable.push(key);
      else apps.set(key, app);
    }
  } catch {
    unreadable.push('all apps with options');
  }
  return { apps, unreadable };
}
