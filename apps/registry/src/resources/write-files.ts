/** Writes resources in the format that `readResourceFiles` reads. */
import { formatAccessDuration, formatExpiry } from '@xylem/policy';
import { parseLabels } from '@xylem/policy/labels';
import { stringify } from 'yaml';
import { createPacer } from '../store/pacer.ts';
import type { ResourceFile } from './read-files.ts';
import type { Resource } from './resource.ts';
import type { ResourceKind } from '../store/records/apply-records.ts';

const FILE_NAMES: Readonly<Record<ResourceKind, string>> = {
  Policy: 'policy.yaml',
  User: 'users.yaml',
  ServiceAccount: 'service-accounts.yaml',
  WorkloadRule: 'workload-rules.yaml',
  Labels: 'labels.yaml',
  Publication: 'publications.yaml',
  OpenIdClient: 'openid-clients.yaml',
};

/** Returns one file for each kind. Every document starts with `---`, so the files can be concatenated. */
export async function writeResourceFiles(resources: readonly Resource[]): Promise<ResourceFile[]> {
  const pace = createPacer();
  const files: ResourceFile[] = [];
  const items = new Map<unknown, string>();
  for (const [kind, path] of Object.entries(FILE_NAMES)) {
    const documents: string[] = [];
    for (const resource of resources.filter((each) => each.kind === kind)) {
      const name = kind === 'Policy' ? undefined : resource.name;
      const fields = Object.entries({ kind, ...(name !== undefined && { name }), ...listFields(resource) });
      documents.push(['---\n', ...fields.map(([key, value]) => writeField(key, value, items))].join(''));
      await pace();
    }
    if (documents.length > 0) files.push({ path, text: documents.join('') });
  }
  return files;
}

/** @param items The lines of the list items that were written before. Many users have the same groups. */
function writeField(key: string, value: unknown, items: Map<unknown, string>): string {
  const write = (content: unknown): string => stringify({ [key]: content }, { lineWidth: 0 });
  if (!Array.isArray(value) || value.length === 0) return write(value);
  const writeItem = (item: unknown): string => write([item]).slice(`${key}:\n`.length);
  return `${key}:\n${value.map((item) => items.getOrInsertComputed(item, writeItem)).join('')}`;
}

/** Returns the fields to write to a resource's file, apart from `kind` and `name`. Empty fields are omitted. */
export function listFields(resource: Resource): Readonly<Record<string, unknown>> {
  const isEmpty = (value: unknown): boolean =>
    value === undefined || value === '' || (typeof value === 'object' && Object.keys({ ...value }).length === 0);
  // Keep an empty `keys` list: `keys: []` admits nobody, whereas a host without `keys` is public.
  const isKept = ([key, value]: [string, unknown]): boolean => (key === 'keys' ? value !== undefined : !isEmpty(value));
  return Object.fromEntries(Object.entries(listAllFields(resource)).filter(isKept));
}

function listAllFields(resource: Resource): object {
  switch (resource.kind) {
    case 'Policy':
      return { text: resource.text };
    case 'User':
    case 'ServiceAccount': {
      const { email, groups, logins, sshKeys, disabled } = resource;
      return { email, groups, logins, sshKeys, disabled };
    }
    case 'WorkloadRule': {
      const { issuer, audience, account, ttlSeconds, leaf, labels, jwks, ca } = resource;
      const claims = Object.fromEntries(resource.claims.map(({ claim, patterns }) => [claim, patterns]));
      const ttl = ttlSeconds === 0 ? undefined : formatAccessDuration(ttlSeconds * 1_000);
      return {
        issuer,
        audience,
        claims,
        serviceAccount: account,
        ttl,
        site: leaf,
        labels: parseLabels(labels),
        jwks,
        ca,
      };
    }
    case 'Labels': {
      const nodes = Object.fromEntries(resource.nodes.map(({ node, labels }) => [node, parseLabels(labels)]));
      return { labels: parseLabels(resource.labels), nodes };
    }
    case 'OpenIdClient':
      return { redirectUris: resource.redirectUris, noSecret: resource.noSecret || undefined };
    case 'Publication': {
      const { user, to, keys, passthrough, sources, untilMs } = resource;
      return { user, to, keys, passthrough, sources, until: untilMs && formatExpiry(untilMs) };
    }
  }
}
