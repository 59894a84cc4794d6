import type { UserRecord } from '../../store/records/user-record.ts';
import { getServiceAccountId } from '../../store/records/workload-records.ts';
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
