/** Turns the form of an app into a request that, like `xylem apps set`, names only what has changed. */
import { formatGroupList, isUdp, parseGroupList } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';
import type { Site } from '../sites/sites.ts';
import type { Option } from '../ui/choice.tsx';

/** The text of each field, by name. All but `host`, `upstream`, `openTo`, `public` and `sources` are options. */
export type AppForm = Readonly<Record<string, string>>;

interface OptionField {
  readonly name: string;
  readonly label: string;
  readonly example: string;
  readonly isList?: true;
}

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
        return { name, values: (isList ? text.split(/,?\s+/) : [text.trim()]).filter(Boolean) };
      }),
    allow: [],
    openTo: wanted.filter((subject) => !earlier.includes(subject)),
    disallow: earlier.filter((subject) => !wanted.includes(subject)),
    isUpdate: before['host'] !== undefined,
  };
}

/** Returns the sources from which the app becomes public, `private`, or undefined if neither field has changed. */
export function toPublicChange(before: AppForm, after: AppForm): string[] | 'private' | undefined {
  const split = ({ sources = '' }: AppForm): string[] => sources.split(/[\s,]+/).filter(Boolean);
  if (!after['public']) return before['public'] ? 'private' : undefined;
  if (before['public'] && split(before).join() === split(after).join()) return undefined;
  // An empty list would keep the earlier sources.
  return split(after).length === 0 ? ['any'] : split(after);
}
