/** Turns the form of an app into a request that, like `xylem apps set`, names only what has changed. */
import { formatGroupList, isUdp, parseGroupList } from '@xylem/base';
import { isWildcard } from '@xylem/policy/wildcards';
import type { admin } from '@xylem/wire/admin';
import type { Site } from '../sites/sites.ts';
import type { Option } from '../ui/choice.tsx';

/**
 * The text of each field, by name. All but `host`, `upstream`, `openTo`, `public` and `sources` are options. As in a
 * request, a route is an option whose name is its path.
 */
export type AppForm = Readonly<Record<string, string>>;

interface OptionField {
  readonly name: string;
  readonly label: string;
  readonly example: string;
  readonly isList?: true;
}

/** The name that `xylem apps set --public` gives the entry too. No key may have it. */
export const PUBLIC_ENTRY = 'public';

export const OPTION_FIELDS: readonly OptionField[] = [
  { name: 'signInTtl', label: 'How long a sign-in lasts', example: '14d' },
  { name: 'hostHeader', label: 'Host header to send', example: 'localhost:8384' },
  { name: 'protocol', label: 'HTTP version of the app', example: 'http2' },
  { name: 'pin', label: "Fingerprints of the app's certificate", example: 'sha256:9f86…', isList: true },
  { name: 'corsOrigins', label: 'Origins that may call it', example: 'https://ui.example.com', isList: true },
  { name: 'embedOrigins', label: 'Origins that may embed it', example: 'https://home.example.com', isList: true },
  { name: 'formPostOrigins', label: 'Origins that may post forms', example: 'https://id.example.com', isList: true },
  { name: 'formPostPaths', label: 'Paths that accept those forms', example: '/saml/acs', isList: true },
  { name: 'cookieDomain', label: 'Domain for its cookies', example: 'apps.example.com' },
  { name: 'webdav', label: 'Rewrite WebDAV destinations', example: 'true' },
  { name: 'missingKeyStatus', label: 'Status for programs without a key', example: '400' },
];

const SSH_PORT = 22;
const EXACT_NAMES_ONLY: ReadonlySet<string> = new Set(['signInTtl', 'cookieDomain']);

/** An option that a wildcard refuses stays while it has a value, so that the user can clear it. */
export function listOptionFields(form: AppForm): readonly OptionField[] {
  const isPattern = isWildcard(form['host']?.trim() ?? '');
  return OPTION_FIELDS.filter(({ name }) => !isPattern || !EXACT_NAMES_ONLY.has(name) || Boolean(form[name]));
}

export type Route = Pick<admin.AppRoute, 'path' | 'upstream'>;

export function listRoutes(form: AppForm): readonly Route[] {
  return Object.entries(form).flatMap(([path, upstream]) =>
    path.startsWith('/') && upstream ? { path, upstream } : [],
  );
}

/** Replaces the routes of a form. Throws a RangeError if a path does not start with a slash, or occurs twice. */
export function withRoutes(form: AppForm, routes: readonly Route[]): AppForm {
  const changed = { ...form };
  for (const { path } of listRoutes(form)) changed[path] = '';
  for (const route of routes) {
    const path = route.path.trim();
    if (!path.startsWith('/')) throw new RangeError(`The path “${path}” must start with a slash, as in /api.`);
    if (changed[path]) throw new RangeError(`Two routes have the path ${path}. Remove one of them.`);
    changed[path] = route.upstream;
  }
  return changed;
}

/** Splits at spaces and commas. A comma within a URL stays, unless a path or another URL follows it. */
export function splitAddresses(text: string): string[] {
  return text.split(/\s+|,(?=$|[\s/]|[\w.-]+:)/).filter(Boolean);
}

/** Lists the offered ports that may serve a website. `current` is listed even if no machine offers it. */
export function listUpstreams(sites: readonly Site[], current: string): readonly Option[] {
  const offered = sites.flatMap((site) =>
    site.nodes
      .filter(({ networkPorts, databaseProtocol }) => (networkPorts ?? databaseProtocol) === undefined)
      .flatMap(({ name, ports, absence = site.absence }) =>
        ports
          .filter((port) => !isUdp(port) && port !== SSH_PORT)
          .map((port) => `${name}.${site.name}:${port}`)
          .map((address): Option => [address, absence === undefined ? address : `${address} (offline)`]),
      ),
  );
  return current === '' || offered.some(([address]) => address === current)
    ? offered
    : [[current, current], ...offered];
}

/** Drops the prefix `user:`, unless the name would then be a keyword. */
export function shortenSubject(subject: string): string {
  return subject.replace(/^user:(?!everyone$|anonymous$)/, '');
}

export function toForm({ app, subjects }: Pick<admin.GetAppResponse, 'app' | 'subjects'>): AppForm {
  const entry = app?.keys.find(({ isPublic }) => isPublic);
  return {
    ...Object.fromEntries(app?.options.map(({ name, values }) => [name, values.join(' ')]) ?? []),
    ...Object.fromEntries(app?.routes.map(({ path, upstream }) => [path, upstream]) ?? []),
    host: app?.host ?? '',
    upstream: app?.upstream ?? '',
    openTo: formatGroupList(subjects.map(shortenSubject)),
    public: entry === undefined ? '' : 'true',
    sources: entry?.sources.join(', ') ?? '',
  };
}

/**
 * Throws a RangeError if the list of users and groups is malformed.
 *
 * @param before The form as it was first shown. Empty for a new app.
 */
export function toRequest(before: AppForm, after: AppForm): admin.PutAppRequest {
  const { host = '', upstream = '', openTo = '', public: _public, sources: _sources, ...options } = after;
  const [earlier, wanted] = [parseGroupList(before['openTo'] ?? ''), parseGroupList(openTo)];
  return {
    host: host.trim(),
    upstream: upstream.trim() === before['upstream'] ? '' : upstream.trim(),
    options: Object.entries(options)
      .filter(([name, text]) => text.trim() !== (before[name] ?? ''))
      .map(([name, text]) => {
        const isList = OPTION_FIELDS.some((field) => field.name === name && field.isList);
        return { name, values: isList ? splitAddresses(text) : [text.trim()].filter(Boolean) };
      }),
    allow: [],
    openTo: wanted.filter((subject) => !earlier.includes(subject)),
    disallow: earlier.filter((subject) => !wanted.includes(subject)),
    isUpdate: before['host'] !== undefined,
  };
}

/** Returns the sources from which the app becomes public, `private`, or undefined if neither field has changed. */
export function toPublicChange(before: AppForm, after: AppForm): string[] | 'private' | undefined {
  if (readField(before, 'public') === readField(after, 'public')) return undefined;
  return after['public'] ? listSources(after) : 'private';
}

/** An empty list in a request would keep the earlier sources. */
function listSources({ sources = '' }: AppForm): string[] {
  return sources.match(/[^\s,]+/g) ?? ['any'];
}

/** `public` and `sources` count as one field, so that new sources cannot make a private app public again. */
function readField(form: AppForm, name: string): string {
  return name === 'public' && form[name] ? listSources(form).join() : (form[name] ?? '').trim();
}

/**
 * Applies the edits between `before` and `typed` to the app as it is `now`. A field that someone else has changed to
 * another value keeps that value, and is listed as a conflict. Throws a RangeError as `toRequest` does.
 */
export function rebase(before: AppForm, typed: AppForm, now: AppForm): { form: AppForm; conflicts: string[] } {
  const differs = (a: AppForm, b: AppForm, name: string): boolean => readField(a, name) !== readField(b, name);
  const edited = Object.keys(typed).filter(
    (name) => name !== 'sources' && name !== 'openTo' && differs(typed, before, name) && differs(typed, now, name),
  );
  const conflicts = edited.filter((name) => differs(before, now, name));
  const kept = edited.filter((name) => !conflicts.includes(name));
  if (kept.includes('public')) kept.push('sources');
  const { openTo, disallow } = toRequest(before, typed);
  const subjects = new Set([...parseGroupList(now['openTo'] ?? ''), ...openTo.map(shortenSubject)]);
  const form = {
    ...now,
    ...Object.fromEntries(kept.map((name) => [name, typed[name] ?? ''])),
    openTo: formatGroupList([...subjects].filter((subject) => !disallow.includes(subject))),
  };
  return { form, conflicts };
}
