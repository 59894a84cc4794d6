/**
 * Applies the body of a POST, PUT or PATCH (RFC 7644, section 3.5) to a resource's attributes.
 *
 * A provider never repeats a request that succeeded, so a misread deactivation would leave a user active for good.
 * Everything that could concern `active` or `members` is therefore either understood or refused.
 */
import { isDeepStrictEqual } from 'node:util';
import { isRecord, quote } from '@xylem/base';
import type { Filter } from 'scim2-parse-filter';
import { ScimError } from './error.ts';
import { compileFilter, parseFilter } from './filter.ts';
import type { Attributes } from './filter.ts';
import { MAX_MEMBERS } from './records.ts';
import { EXTERNAL_ID, findAttribute, stripSchema } from './schemas.ts';
import type { Attribute, ResourceType } from './schemas.ts';

export interface Edit {
  /** The new attributes, with their declared names and types. Their lengths are not checked yet. */
  readonly attributes: Attributes;
  /** The `value` of each member that the request explicitly removes, whether or not the group had that member. */
  readonly removed: unknown[];
}

/** An edit in progress. Entra ID sends an operation for each member, so members are indexed by their `value`. */
interface Draft extends Edit {
  readonly members: Map<unknown, Attributes>;
}

type Verb = 'add' | 'replace' | 'remove';

interface Operation {
  readonly verb: Verb;
  readonly path: string;
  readonly value: unknown;
}

const MAX_OPERATIONS = 1_000;
/** Limit on changes per request. An operation without a path makes one change for each of its attributes. */
const MAX_CHANGES = 2_000;
/** Size limit for lists other than `members`. It is small because each operation copies the list that it changes. */
const MAX_OTHER_ENTRIES = 50;
const MAX_ATTRIBUTES = 1_000;
/** `attribute`, `attribute.sub`, `attribute[filter]` or `attribute[filter].sub`. */
const PATH = /^([\w-]+)(?:\[(.+)\])?(?:\.([\w$-]+))?$/s;
const ACCESS_ATTRIBUTE = /(?:^|[^a-z])(?:active|members)(?:[^a-z]|$)/i;
const READ_ONLY: ReadonlySet<string> = new Set(['id', 'meta', 'schemas']);

/** Reads a whole resource. Attributes that are not stored are ignored. Throws a ScimError. */
export function readResource(type: ResourceType, body: unknown): Edit {
  if (!isRecord(body)) throw new ScimError('invalidSyntax', 'the request body must be a JSON object');
  const operations = splitValue(type, 'replace', body).filter(
    ({ path }) => findTarget(type, PATH.exec(path)?.[1] ?? '') !== undefined || ACCESS_ATTRIBUTE.test(path),
  );
  return applyOperations(type, {}, operations);
}

/**
 * Applies the operations to a copy of `current`. Throws a ScimError if any operation fails, so that none takes effect.
 */
export function applyPatch(type: ResourceType, current: Attributes, body: unknown): Edit {
  const operations = readField(body, 'operations');
  if (!Array.isArray(operations) || operations.length === 0 || operations.length > MAX_OPERATIONS)
    throw new ScimError('invalidSyntax', `the request needs a list of 1 to ${MAX_OPERATIONS} Operations`);
  const changes = operations.flatMap((each) => readOperation(type, each));
  if (changes.length > MAX_CHANGES)
    throw new ScimError('invalidSyntax', `the request changes more than ${MAX_CHANGES} attributes; split it`);
  return applyOperations(type, current, changes);
}

function applyOperations(type: ResourceType, current: Attributes, operations: readonly Operation[]): Edit {
  const { members: before, ...others } = current;
  const members = new Map(readEntries(before).map((entry) => [entry['value'], entry]));
  const draft: Draft = { attributes: structuredClone(others), removed: [], members };
  for (const operation of operations) applyOperation(type, draft, operation);
  if (members.size > 0) draft.attributes['members'] = [...members.values()];
  return { attributes: draft.attributes, removed: draft.removed };
}

function readEntries(list: unknown): Attributes[] {
  return Array.isArray(list) ? list.filter(isRecord) : [];
}

function readOperation(type: ResourceType, operation: unknown): Operation[] {
  const [op, path, value] = ['op', 'path', 'value'].map((name) => readField(operation, name));
  // Entra ID capitalizes the verb.
  const verb = (['add', 'replace', 'remove'] as const).find(
    (each) => typeof op === 'string' && each === op.toLowerCase(),
  );
  if (verb === undefined) throw new ScimError('invalidSyntax', `invalid op ${quote(op)}; use add, replace or remove`);
  if (verb !== 'remove' && value === undefined)
    throw new ScimError('invalidValue', `the ${verb} operation has no value`);
  if (typeof path === 'string' && path !== '') return [{ verb, path: stripSchema(type, path), value }];
  if ((path ?? '') !== '') throw new ScimError('invalidPath', `invalid path ${quote(path)}`);
  if (verb === 'remove') throw new ScimError('noTarget', 'a remove operation needs a path');
  // Okta omits the path, and sends the attributes as the value.
  if (isRecord(value) && Object.keys(value).length > 0) return splitValue(type, verb, value);
  throw new ScimError('invalidValue', 'an operation without a path needs an object of attributes as its value');
}

/** Returns one operation for each attribute of an object, including those that are nested under a schema's URN. */
function splitValue(type: ResourceType, verb: Verb, attributes: Attributes): Operation[] {
  const nested = Object.keys(attributes).map((key) => (/^urn:/i.test(key) ? attributes[key] : undefined));
  if (nested.length + nested.filter(isRecord).flatMap(Object.keys).length > MAX_ATTRIBUTES)
    throw new ScimError('invalidSyntax', `an object has more than ${MAX_ATTRIBUTES} attributes`);
  const operations = Object.entries(attributes)
    .flatMap(([key, value]): [string, unknown][] =>
      /^urn:/i.test(key) && isRecord(value)
        ? Object.entries(value).map(([inner, each]) => [`${key}:${inner}`, each])
        : [[key, value]],
    )
    .map(([key, value]) => ({ verb, path: stripSchema(type, key), value }));
  if (new Set(operations.map(({ path }) => path.toLowerCase())).size === operations.length) return operations;
  throw new ScimError('invalidSyntax', 'an attribute appears twice; attribute names ignore case');
}

function readField(object: unknown, name: string): unknown {
  return isRecord(object) ? Object.entries(object).find(([key]) => key.toLowerCase() === name)?.[1] : undefined;
}

function findTarget(type: ResourceType, name: string): Attribute | undefined {
  return findAttribute([...type.attributes, EXTERNAL_ID], name);
}

function applyOperation(type: ResourceType, draft: Draft, operation: Operation): void {
  const { verb, path, value } = operation;
  const [, name = '', filter, sub] = PATH.exec(path) ?? [];
  const attribute = findTarget(type, name);
  if (attribute === undefined) {
    const names = [path, ...(isRecord(value) ? Object.keys(value) : [])];
    const isExtension = /^urn:(?!.*:core:)/i.test(path) && !names.some((each) => ACCESS_ATTRIBUTE.test(each));
    if (isExtension || READ_ONLY.has(name.toLowerCase()) || type.ignored.has(name.toLowerCase())) return;
    throw new ScimError('invalidPath', `a ${type.name} has no attribute ${quote(path)}; see /Schemas`);
  }
  if ((filter !== undefined && !attribute.multiValued) || (sub !== undefined && attribute.type !== 'complex'))
    throw new ScimError('invalidPath', `invalid path ${quote(path)}`);
  const given = sub === undefined ? value : { [sub]: verb === 'remove' ? null : value };
  const { attributes } = draft;
  const before = attributes[attribute.name];
  if (attribute.name === 'members') {
    if (sub !== undefined || (filter !== undefined && verb !== 'remove'))
      throw new ScimError('mutability', `cannot ${verb} ${quote(path)}; add or remove whole members`);
    editMembers(attribute, draft, operation, filter);
  } else if (attribute.multiValued) {
    const entries = readEntries(before);
    const after =
      filter === undefined && sub === undefined
        ? editList(attribute, entries, operation)
        : editEntries(attribute, entries, { filter, isRemoval: verb === 'remove' && sub === undefined, given });
    if (after.length > MAX_OTHER_ENTRIES)
      throw new ScimError('invalidValue', `${attribute.name} has more than ${MAX_OTHER_ENTRIES} entries`);
    attributes[attribute.name] = after.length === 0 ? undefined : after;
  } else if ((verb === 'remove' && sub === undefined) || given === null) {
    if (attribute.required) throw new ScimError('mutability', `${attribute.name} is required, so it cannot be removed`);
    attributes[attribute.name] = undefined;
  } else {
    attributes[attribute.name] =
      attribute.type === 'complex'
        ? { ...(isRecord(before) && before), ...readComplex(attribute, given) }
        : readSimple(attribute, given);
  }
}

/** Runs in time proportional to the operation's size, not the group's. `filter` is set only for a removal. */
function editMembers(attribute: Attribute, draft: Draft, operation: Operation, filter: string | undefined): void {
  const { verb, value } = operation;
  const listed = filter === undefined ? readListed(attribute, operation) : readNamed(attribute, parseFilter(filter));
  if (listed.some((entry) => entry['value'] === undefined))
    throw filter === undefined
      ? new ScimError('invalidValue', 'each member needs a value, which is the id of a user')
      : new ScimError('invalidFilter', 'select the members to remove with: value eq "<id>"');
  const removesAll = verb === 'remove' && filter === undefined && (value === undefined || value === null);
  if (verb === 'replace' || removesAll) draft.members.clear();
  for (const entry of listed) {
    if (verb === 'remove') {
      draft.members.delete(entry['value']);
      draft.removed.push(entry['value']);
    } else draft.members.set(entry['value'], entry);
  }
}

/** Returns the entries in the value of an operation whose path is a whole list. */
function readListed(attribute: Attribute, { verb, value }: Operation): Attributes[] {
  const listed = [value ?? []].flat().map((each) => readComplex(attribute, each));
  if (listed.length > MAX_MEMBERS) throw new ScimError('invalidValue', `a list has at most ${MAX_MEMBERS} entries`);
  // Reject SCIM 1.1's per-entry `operation` field, so that a removal is not mistaken for an addition.
  if ([value].flat().some((entry) => readField(entry, 'operation') !== undefined))
    throw new ScimError(
      'invalidValue',
      'an entry has the SCIM 1.1 field "operation"; use "op": "remove" from SCIM 2.0',
    );
  // Entra ID lists the entries to remove in `value`. If `value` is absent, all entries are removed.
  if (verb === 'remove' && Array.isArray(value) && value.length === 0)
    throw new ScimError('invalidValue', 'the list of entries to remove is empty; to remove all, omit the value');
  return listed;
}

/**
 * Converts each `or` term of a filter to the entry that it selects. A term that is not an `eq` comparison yields `{}`.
 */
function readNamed(attribute: Attribute, filter: Filter | undefined): Attributes[] {
  const terms = filter?.op === 'or' ? filter.filters : [filter];
  return terms.map((term) => (term?.op === 'eq' ? readComplex(attribute, { [term.attrPath]: term.compValue }) : {}));
}

/** Applies an operation whose path is a whole list. */
function editList(attribute: Attribute, entries: Attributes[], operation: Operation): Attributes[] {
  const { verb, value } = operation;
  const listed = readListed(attribute, operation);
  if (verb === 'remove') {
    const values = new Set(listed.map((entry) => entry['value']));
    return value === undefined || value === null ? [] : entries.filter((entry) => !values.has(entry['value']));
  }
  const all = verb === 'add' ? [...entries, ...listed] : listed;
  return [...new Map(all.map((entry) => [JSON.stringify([entry['value'], entry['type']]), entry])).values()];
}

/** Applies an operation to the entries that a filter selects. */
function editEntries(
  attribute: Attribute,
  entries: Attributes[],
  { filter, isRemoval, given }: { readonly filter: string | undefined; readonly isRemoval: boolean; given: unknown },
): Attributes[] {
  const parsed = filter === undefined ? undefined : parseFilter(filter);
  const matches = parsed === undefined ? (): boolean => true : compileFilter(parsed, attribute.subAttributes ?? []);
  const named = readNamed(attribute, parsed);
  if (isRemoval) return entries.filter((entry) => !matches(entry));
  const change = readComplex(attribute, given);
  if (entries.some(matches)) return entries.map((entry) => (matches(entry) ? { ...entry, ...change } : entry));
  if (Object.values(change).every((each) => each === undefined)) return entries;
  // Add the entry if it is missing, because Entra ID sets `emails[type eq "work"].value` whether or not it exists.
  if (parsed === undefined || (named.length === 1 && !isDeepStrictEqual(named[0], {})))
    return [...entries, { ...named[0], ...change }];
  throw new ScimError('noTarget', `no entry of ${attribute.name} matches ${quote(filter)}`);
}

/** Keeps only the declared sub-attributes, and converts null values to undefined. */
function readComplex({ name, subAttributes }: Attribute, value: unknown): Attributes {
  if (!isRecord(value)) throw new ScimError('invalidValue', `${name} needs an object, not ${quote(value)}`);
  const result: Attributes = {};
  for (const [key, each] of Object.entries(value)) {
    const sub = findAttribute(subAttributes, key);
    if (sub !== undefined) result[sub.name] = each === null ? undefined : readSimple(sub, each);
  }
  return result;
}

function readSimple({ name, type }: Attribute, value: unknown): string | boolean {
  if (type !== 'boolean' && typeof value === 'string') return value;
  // Entra ID sends the strings "True" and "False".
  const text = typeof value === 'string' || typeof value === 'boolean' ? String(value).toLowerCase() : '';
  if (type === 'boolean' && (text === 'true' || text === 'false')) return text === 'true';
  throw new ScimError(
    'invalidValue',
    `${name} must be ${type === 'boolean' ? 'true or false' : 'a string'}, not ${quote(value)}`,
  );
}
