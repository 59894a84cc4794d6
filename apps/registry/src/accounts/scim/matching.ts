import { normalizeUserName } from '@xylem/base';
import type { StoreMirror } from '../../store/mirror.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
import { decodeUserState, userStateKey } from '../../store/records/user-state-record.ts';
import { SCIM_TOKENS_PREFIX, SCIM_USERS_PREFIX, decodeScimUser, listCandidateNames } from './records.ts';
import type { ScimUserRecord } from './records.ts';

type ScimPerson = Pick<ScimUserRecord, 'attributes'>;

/** Service accounts are not people, so SCIM never touches them. */
export function isPerson(user: UserRecord | undefined): user is UserRecord {
  return user !== undefined && getServiceAccountId(user) === undefined;
}

/**
 * Returns a function that finds the users whose OIDC subject equals a SCIM user's `externalId`, as it does with Okta.
 */
export function indexBySubject(users: readonly UserRecord[]): (person: ScimPerson) => string[] {
  const index = Map.groupBy(users, ({ external }) => external?.subject);
  return ({ attributes: { externalId = '' } }) => index.get(externalId)?.map(({ name }) => name) ?? [];
}

/** For each list of stored people: the names, subjects and user IDs that the active ones match. */
const matchesByList = new WeakMap<readonly string[], ReadonlySet<string>>();

/** Whether the provider can still disable the user: it has a token, and has sent an active person who matches. */
export function isManagedByScim(mirror: StoreMirror, { name, external }: UserRecord): boolean {
  if (mirror.under(SCIM_TOKENS_PREFIX).length === 0) return false;
  const matches = matchesByList.getOrInsertComputed(mirror.under(SCIM_USERS_PREFIX), () =>
    listMatches(mirror.decodeUnder(SCIM_USERS_PREFIX, decodeScimUser).filter((person) => person !== undefined)),
  );
  const id = mirror.decode(userStateKey(name), decodeUserState)?.id;
  return matches.has(`name ${name}`) || matches.has(`subject ${external?.subject}`) || matches.has(`id ${id}`);
}

/** As in `ScimUsers.findUsers`, an email address or a former name is ignored if it is another person's user name. */
function listMatches(people: readonly ScimUserRecord[]): ReadonlySet<string> {
  const holders = new Map(people.map((person) => [normalizeUserName(person.attributes.userName), person]));
  return new Set(
    people.flatMap((person) => {
      const { active, externalId } = person.attributes;
      const isOwn = (name: string): boolean => (holders.get(name) ?? person) === person;
      if (!active) return [];
      return [
        ...listCandidateNames(person).flatMap((name) => (isOwn(name) ? `name ${name}` : [])),
        ...person.formerUsers.flatMap(({ name, id }) => (isOwn(name) ? `id ${id}` : [])),
        ...(externalId === undefined ? [] : [`subject ${externalId}`]),
      ];
    }),
  );
}
