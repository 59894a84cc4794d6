/**
 * The stored SCIM tokens, users and groups. These records never grant access; they only determine whose access to
 * withdraw.
 */
import { normalizeGroupName, normalizeUserName } from '@xylem/base';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';
import { hashSecret } from '../../store/hashed-secrets.ts';

export const SCIM_TOKENS_PREFIX = `${AUTHORITY_PREFIX}scim/tokens/`;
export const SCIM_USERS_PREFIX = `${AUTHORITY_PREFIX}scim/users/`;
export const SCIM_DELETED_USERS_PREFIX = `${AUTHORITY_PREFIX}scim/deleted-users/`;
export const SCIM_GROUPS_PREFIX = `${AUTHORITY_PREFIX}scim/groups/`;

/**
 * The `changedBy` of a user whom SCIM disabled and may enable again. An administrator's change turns it into
 * `SCIM_LASTING_BLOCK`.
 */
export const SCIM_BLOCK = 'SCIM';
/** The `changedBy` of a user whom SCIM disabled, and whom only an administrator may enable. */
export const SCIM_LASTING_BLOCK = 'SCIM (lasting)';

export function isDisabledByScim(
  user: { readonly disabled: boolean; readonly changedBy: string } | undefined,
): boolean {
  return user?.disabled === true && (user.changedBy === SCIM_BLOCK || user.changedBy === SCIM_LASTING_BLOCK);
}

export const SCIM_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
export const MAX_MEMBERS = 20_000;
const MAX_FORMER_NAMES = 16;

const text = z.string().max(256);
const optionalText = text.optional();

/** The attributes that a client sets. Parsing drops all others. */
export const userAttributes = z.object({
  userName: text.min(1),
  externalId: optionalText,
  active: z.boolean(),
  displayName: optionalText,
  name: z.object({ formatted: optionalText, givenName: optionalText, familyName: optionalText }).optional(),
  emails: z
    .array(z.object({ value: optionalText, type: optionalText, primary: z.boolean().optional() }))
    .max(8)
    .optional(),
});

export const groupAttributes = z.object({
  displayName: text.min(1),
  externalId: optionalText,
  members: z
    .array(z.object({ value: z.string().regex(SCIM_ID, 'must be the id of a user') }))
    .max(MAX_MEMBERS)
    .optional(),
});

const common = { id: z.string(), createdAtMs: z.int(), changedAtMs: z.int() };

const scimUser = z.object({
  ...common,
  attributes: userAttributes,
  /**
   * The Xylem users that matched this person's earlier user names or email addresses. They are tracked because their
   * keys still work after a rename.
   */
  formerUsers: z.array(z.object({ name: z.string(), id: z.string() })),
});

/**
 * The Xylem user names of a deleted person. They are kept, because the files of `xylem apply` may still declare that
 * person.
 */
const deletedUser = z.object({ names: z.array(z.string()) });

const scimGroup = z.object({
  ...common,
  attributes: groupAttributes,
  /** Members keep a renamed group under its old name until they sign on again. */
  formerNames: z.array(z.string()),
});

const scimToken = z.strictObject({
  name: z.string(),
  hash: z.string().length(64),
  createdAtMs: z.int(),
  createdBy: z.string(),
  lastUsedAtMs: z.int(),
});

export type ScimUserRecord = z.output<typeof scimUser>;
export type DeletedUserRecord = z.output<typeof deletedUser>;
export type ScimGroupRecord = z.output<typeof scimGroup>;
export type ScimTokenRecord = z.output<typeof scimToken>;

export const decodeScimUser = jsonDecoder(scimUser);
export const decodeDeletedUser = jsonDecoder(deletedUser);
export const decodeScimGroup = jsonDecoder(scimGroup);
export const decodeScimToken = jsonDecoder(scimToken);

/**
 * Returns the store key that maps a case-insensitive name to the ID of a user or group. Additional groups with the same
 * name are stored under `<key>/<ID>`.
 */
export function scimNameKey(type: 'User' | 'Group', name: string): string {
  return `${AUTHORITY_PREFIX}scim/names/${type}/${hashSecret(name.toLowerCase())}`;
}

export function deletedUserKey(userName: string): string {
  return `${SCIM_DELETED_USERS_PREFIX}${hashSecret(userName.toLowerCase())}`;
}

/**
 * Returns the names under which single sign-on may know a person: their user name, then their primary email address.
 */
export function listCandidateNames({
  attributes: { userName, emails = [] },
}: Pick<ScimUserRecord, 'attributes'>): string[] {
  const email = emails.find(({ primary }) => primary) ?? emails.find(({ type }) => type === 'work') ?? emails[0];
  return [...new Set([userName, email?.value ?? ''].flatMap((name) => normalizeUserName(name) ?? []))];
}

/**
 * Returns the user names of inactive and deleted people. Omits email addresses that are another person's user name, and
 * deleted people's names that an active person now has.
 */
export function listInactiveNames(
  people: readonly ScimUserRecord[],
  deleted: readonly DeletedUserRecord[],
): ReadonlySet<string> {
  const nameOf = ({ attributes }: ScimUserRecord): string | undefined => normalizeUserName(attributes.userName);
  const userNames = new Set(people.map(nameOf));
  const listNames = (person: ScimUserRecord): string[] =>
    listCandidateNames(person).filter((name) => name === nameOf(person) || !userNames.has(name));
  const active = new Set(people.filter(({ attributes }) => attributes.active).flatMap(listNames));
  return new Set([
    ...people.filter(({ attributes }) => !attributes.active).flatMap(listNames),
    ...deleted.flatMap(({ names }) => names.filter((name) => !active.has(name))),
  ]);
}

/** Returns the names under which an ID token may list a group. Entra ID lists object IDs by default. */
export function listGroupNames(group: Pick<ScimGroupRecord, 'attributes' | 'formerNames'> | undefined): string[] {
  if (group === undefined) return [];
  const { displayName, externalId = displayName } = group.attributes;
  return [
    ...new Set([displayName, externalId, ...group.formerNames].flatMap((name) => normalizeGroupName(name) ?? [])),
  ];
}

/** Returns the `formerNames` of a group that gets new attributes. */
export function listFormerNames(
  before: ScimGroupRecord | undefined,
  attributes: ScimGroupRecord['attributes'],
): string[] {
  const current = listGroupNames({ attributes, formerNames: [] });
  return listGroupNames(before)
    .filter((name) => !current.includes(name))
    .slice(0, MAX_FORMER_NAMES);
}
