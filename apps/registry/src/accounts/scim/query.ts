/** Reads resources: filters, pages and the choice of attributes (RFC 7644, sections 3.4 and 3.9). */
import { isRecord, quote } from '@xylem/base';
import { createPacer } from '../../store/pacer.ts';
import { ScimError } from './error.ts';
import { compileFilter, parseFilter } from './filter.ts';
import type { Attributes } from './filter.ts';
import type { Resource, ResourceStore } from './resource-store.ts';
import { EXTERNAL_ID, MAX_RESULTS, stripSchema } from './schemas.ts';
import type { Attribute, ResourceType } from './schemas.ts';

/** Returns a parameter of the query string or of a search request. */
export type Parameters = (name: string) => string | undefined;
export type ResourceReader = Pick<ResourceStore<Resource>, 'type' | 'find' | 'listIds' | 'listNamed'>;

/** A page ends early once it has this size, so that it fits in a response. */
const MAX_PAGE_BYTES = 4 * 1_024 * 1_024;
const COMMON: readonly Attribute[] = [
  EXTERNAL_ID,
  { name: 'id', description: '', caseExact: true },
  {
    name: 'meta',
    description: '',
    subAttributes: [
      { name: 'resourceType', description: '' },
      { name: 'created', description: '', type: 'dateTime' },
      { name: 'lastModified', description: '', type: 'dateTime' },
    ],
  },
];

/** Returns a resource as clients see it. `base` is the URL of `/scim/v2`. */
export function render(
  type: ResourceType,
  { id, attributes, createdAtMs, changedAtMs }: Resource,
  base: string,
): Attributes {
  const { members } = attributes;
  const link = (member: Attributes): object => ({ ...member, $ref: `${base}/Users/${String(member['value'])}` });
  return {
    schemas: [type.schema],
    id,
    ...attributes,
    ...(type.name === 'Group' && { members: Array.isArray(members) ? members.map(link) : [] }),
    meta: {
      resourceType: type.name,
      created: new Date(createdAtMs).toISOString(),
      lastModified: new Date(changedAtMs).toISOString(),
      location: `${base}/${type.endpoint}/${id}`,
    },
  };
}

/** Applies the parameters `attributes` and `excludedAttributes`. */
export function project(type: ResourceType, resource: Attributes, parameters: Parameters): Attributes {
  const read = (name: string): string[] =>
    (parameters(name) ?? '').split(',').flatMap((path) => stripSchema(type, path.trim()).toLowerCase() || []);
  const [wanted, excluded] = [read('attributes'), read('excludedAttributes')];
  if (wanted.length === 0 && excluded.length === 0) return resource;
  const isSelected = (path: string): boolean =>
    !excluded.includes(path) &&
    (wanted.length === 0 || wanted.some((each) => `${each}.`.startsWith(`${path}.`) || path.startsWith(`${each}.`)));
  // Cache the decision for each attribute path, because the same paths recur for every member of a group.
  const kept = new Map<string, boolean>();
  const narrow = (value: unknown, prefix: string): unknown => {
    if (Array.isArray(value)) return value.map((each) => narrow(each, prefix));
    return isRecord(value) ? pick(value, prefix) : value;
  };
  const pick = (value: Attributes, prefix: string): Attributes =>
    Object.fromEntries(
      Object.entries(value).flatMap(([key, each]) => {
        const path = `${prefix}${key.toLowerCase()}`;
        if (!kept.has(path)) kept.set(path, isSelected(path));
        return kept.get(path) === true ? [[key, narrow(each, `${path}.`)]] : [];
      }),
    );
  return { schemas: resource['schemas'], id: resource['id'], ...pick(resource, '') };
}

/** Returns one page of the resources of the given types. Rejects with a ScimError or a StoreDownError. */
export async function search(
  readers: readonly ResourceReader[],
  parameters: Parameters,
  base: string,
): Promise<object> {
  const text = parameters('filter');
  const filter = text === undefined ? undefined : parseFilter(text);
  const matches = filter && compileFilter(filter, [...readers.flatMap(({ type }) => type.attributes), ...COMMON]);
  const startIndex = Math.max(1, readInteger(parameters, 'startIndex') ?? 1);
  const count = Math.min(Math.max(0, readInteger(parameters, 'count') ?? MAX_RESULTS), MAX_RESULTS);
  const found: { readonly reader: ResourceReader; readonly id: string }[] = [];
  for (const reader of readers) {
    const { type } = reader;
    // Providers look up each resource by name before they create it, so a lookup by name must not read all resources.
    const isByName = filter?.op === 'eq' && filter.attrPath === type.attributes[0].name;
    const isMatch = (record: Resource): boolean => matches?.(render(type, record, base)) ?? true;
    const ids = isByName
      ? (await reader.listNamed(String(filter.compValue))).filter(isMatch).map(({ id }) => id)
      : await reader.listIds(isMatch);
    for (const id of ids) found.push({ reader, id });
  }
  const page: Attributes[] = [];
  let bytes = 0;
  const pace = createPacer();
  for (const { reader, id } of found.slice(startIndex - 1, startIndex - 1 + count)) {
    await pace();
    const record = await reader.find(id);
    if (record === undefined) continue;
    const resource = project(reader.type, render(reader.type, record, base), parameters);
    page.push(resource);
    bytes += JSON.stringify(resource).length;
    if (bytes > MAX_PAGE_BYTES) break;
  }
  return listResponse(page, found.length, startIndex);
}

export function listResponse(page: readonly object[], totalResults = page.length, startIndex = 1): object {
  const schemas = ['urn:ietf:params:scim:api:messages:2.0:ListResponse'];
  return { schemas, totalResults, startIndex, itemsPerPage: page.length, Resources: page };
}

function readInteger(parameters: Parameters, name: string): number | undefined {
  const text = parameters(name);
  if (text === undefined) return undefined;
  if (/^-?\d{1,15}$/.test(text)) return Number(text);
  throw new ScimError('invalidValue', `${name} must be an integer, not ${quote(text)}`);
}
