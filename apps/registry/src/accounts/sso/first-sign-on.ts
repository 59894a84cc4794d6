import { RegistryRequestError } from '@xylem/operations/errors';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import { isRestricted, listInheritance } from '../../access/policy/name-reuse.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { checkNotDeactivated } from '../scim/users.ts';
import type { ExternalLogin, UserStore } from '../users/users.ts';

interface FirstSignOnDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly activePolicy: ActivePolicy;
}

/** Rejects if a sign-on must not create its user without an administrator's decision. */
export async function checkFirstSignOn(
  { store, users, activePolicy }: FirstSignOnDeps,
  login: ExternalLogin,
): Promise<void> {
  const { user, issuer, subject } = login;
  const remedy = `ask an administrator to run: xylem users add ${user} --no-password`;
  await Promise.all([checkNotDeactivated(store, login), activePolicy.catchUp()]);
  if ((await listInheritance(store, user)).length > 0)
    throw new RegistryRequestError(
      'denied',
      `an earlier user was called ${user}, and you would inherit their access; if that was you, ${remedy} --inherit`,
    );
  // A new name at the provider makes a new user, which must not free the person of a block or a restriction.
  const earlier = (await users.list())
    .filter(({ name, external }) => name !== user && external?.issuer === issuer && external.subject === subject)
    .find(({ name, groups, disabled }) => disabled || isRestricted(activePolicy.rules.policy, name, groups));
  if (earlier !== undefined)
    throw new RegistryRequestError(
      'denied',
      `this single sign-on account belongs to the ${earlier.disabled ? 'disabled' : 'restricted'} user ${earlier.name}; ${remedy}`,
    );
}
