/** Disables the Xylem users of a person whom the identity provider has deactivated or deleted. */
import { normalizeUserName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { usesMfa } from '@xylem/policy';
import type { TransactionPlan } from '@xylem/pki';
import type { FactorStore } from '../mfa/factors.ts';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import { Collection } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planWrite } from '../../store/transaction.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { describeUserChange } from '../users/user-change.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import type { UserTransaction } from '../users/user-transaction.ts';
import { describeWithdrawals } from '../users/user-withdrawals.ts';
import type { ExternalLogin, UserStore } from '../users/users.ts';
import { indexBySubject, isPerson } from './matching.ts';
import {
  SCIM_BLOCK,
  SCIM_DELETED_USERS_PREFIX,
  SCIM_LASTING_BLOCK,
  SCIM_USERS_PREFIX,
  decodeDeletedUser,
  decodeScimUser,
  deletedUserKey,
  isDisabledByScim,
  listCandidateNames,
  scimNameKey,
  userAttributes,
} from './records.ts';
import type { ScimUserRecord } from './records.ts';
import type { Effects, Resource, ResourceChange, ResourceKind } from './resource-store.ts';
import { USER } from './schemas.ts';

export interface ScimUsersDeps {
  readonly store: RegistryStore;
  readonly users: UserStore;
  readonly factors: FactorStore;
  readonly activePolicy: ActivePolicy;
}

type PersonRead = UserTransaction & { readonly record: UserRecord };
type Effect = readonly [TransactionPlan, ChangeEntry];

const MAX_SCIM_USERS = 50_000;
/** Keeps a deactivation within the 128 operations of an etcd transaction. */
const MAX_FORMER_USERS = 8;

export class ScimUsers implements ResourceKind<ScimUserRecord> {
  readonly type = USER;
  readonly prefix = SCIM_USERS_PREFIX;
  readonly decode = decodeScimUser;
  readonly attributes = userAttributes;
  readonly maxCount = MAX_SCIM_USERS;
  readonly #deps: ScimUsersDeps;

  constructor(deps: ScimUsersDeps) {
    this.#deps = deps;
  }

  async complete(
    next: Pick<ScimUserRecord, keyof Resource>,
    before: ScimUserRecord | undefined,
  ): Promise<ScimUserRecord> {
    const current = listCandidateNames(next);
    const known = before === undefined ? [] : await this.findUsers(before, []);
    const formerUsers = known
      .filter(({ record }) => !current.includes(record.name))
      .map(({ record, state }) => ({ name: record.name, id: state?.id ?? '' }));
    return { ...next, formerUsers: formerUsers.slice(0, MAX_FORMER_USERS) };
  }

  describe({ before, after }: ResourceChange<ScimUserRecord>): Pick<ChangeEntry, 'details'> {
    const person = after ?? before;
    const email = person && listCandidateNames(person).at(-1);
    const { externalId = '' } = person?.attributes ?? {};
    return { details: { active: after?.attributes.active ?? false, externalId, email: email ?? '' } };
  }

  async enforce({ before, after, actor }: ResourceChange<ScimUserRecord>): Promise<Effects> {
    const person = after ?? before;
    const isActive = after?.attributes.active === true;
    // Re-enable users only when `active` changes to true. Otherwise, any update of an active person could enable a user
    // who shares their email address.
    if (person === undefined || (isActive && before?.attributes.active === true)) return { plans: [], entries: [] };
    const reads = await this.findUsers(person, await this.#findBySubject(person, isActive));
    const effects: Effect[] = [];
    for (const read of reads) {
      const planned = isActive
        ? this.#planUnblock(read, person, actor)
        : this.#planBlock(read, after === undefined, actor);
      effects.push(...(await planned));
    }
    const remembered = after === undefined ? await this.#planDeletedUser(person, reads) : [];
    return { plans: [...effects.map(([plan]) => plan), ...remembered], entries: effects.map(([, entry]) => entry) };
  }

  /**
   * Plans to record a deleted person's names. Once the limit on these records is reached, only people with a Xylem user
   * are recorded, so that a SCIM client cannot fill the store.
   */
  async #planDeletedUser(person: ScimUserRecord, reads: readonly PersonRead[]): Promise<TransactionPlan[]> {
    const { store } = this.#deps;
    if (reads.length === 0 && store.mirror.under(SCIM_DELETED_USERS_PREFIX).length >= MAX_SCIM_USERS) return [];
    const names = new Set([...listCandidateNames(person), ...reads.map(({ record }) => record.name)]);
    const read = await store.read(deletedUserKey(person.attributes.userName), decodeDeletedUser);
    return [planWrite(read, { names: [...names] })];
  }

  /**
   * Reads a person's Xylem users. An email address or a former name is ignored if it is another person's user name.
   *
   * @param bySubject The users who signed on with the person's `externalId` as their subject.
   */
  async findUsers(person: ScimUserRecord, bySubject: readonly string[]): Promise<PersonRead[]> {
    const { store, users } = this.#deps;
    const certain = [normalizeUserName(person.attributes.userName), ...bySubject];
    const current = [...listCandidateNames(person), ...bySubject];
    const found: PersonRead[] = [];
    for (const name of new Set([...current, ...person.formerUsers.map((former) => former.name)])) {
      const read = await users.read(name);
      const { record, state } = read;
      if (!isPerson(record)) continue;
      if (!current.includes(name) && !person.formerUsers.some(({ id }) => id === state?.id)) continue;
      const holder = certain.includes(name) ? undefined : await store.read(scimNameKey('User', name), String);
      if ((holder?.record ?? person.id) === person.id) found.push({ ...read, record });
    }
    return found;
  }

  /**
   * Activations search only the mirror, because they are frequent and missing a user is safe. Deactivations read the
   * store.
   */
  async #findBySubject(person: ScimUserRecord, isActive: boolean): Promise<string[]> {
    const { users, activePolicy } = this.#deps;
    if (person.attributes.externalId === undefined) return [];
    return indexBySubject(isActive ? activePolicy.users : await users.list())(person).slice(0, MAX_FORMER_USERS);
  }

  /**
   * Returns the changes that disable the user and remove their SSH keys, passkeys and invitation, all of which work
   * without the identity provider. The password is kept.
   */
  async #planBlock(read: PersonRead, isDeleted: boolean, actor: string): Promise<Effect[]> {
    const { record } = read;
    // Until the first sign-on only the name ties a user to a person, and the provider may give it to somebody else.
    const isOrphaned = isDeleted && record.external === undefined && record.changedBy !== SCIM_LASTING_BLOCK;
    if (isDisabledByScim(record) && !isOrphaned && record.sshKeys.length === 0 && record.passkeys.length === 0)
      return [];
    const nowMs = Date.now();
    // If an administrator or `xylem apply` has also disabled the user, neither SCIM nor `xylem apply` may re-enable
    // them.
    const isLasting =
      isOrphaned || (record.disabled ? record.changedBy !== SCIM_BLOCK : await this.#needsAdministrator(record));
    const blocked: UserRecord = {
      ...record,
      // Expire the provider's groups. They still restrict access, but grant none until the next sign-on.
      external: record.external && { ...record.external, untilMs: Math.min(record.external.untilMs, nowMs) },
      sshKeys: [],
      selfAddedKeys: undefined,
      passkeys: [],
      invitation: undefined,
      disabled: true,
      changedBy: isLasting ? SCIM_LASTING_BLOCK : SCIM_BLOCK,
      changedAtMs: nowMs,
    };
    const details = { ...describeWithdrawals(record, blocked, true), isLasting };
    const change = describeUserChange(blocked);
    const entry = { kind: 'user.deactivated', actor, subject: `user/${record.name}`, details, change } as const;
    return [[read.plan(blocked, { reason: 'the user was disabled' }), entry]];
  }

  /**
   * Whether only an administrator may re-enable the user. That applies if the user has a password, which bypasses the
   * identity provider. It also applies if the removed passkeys were the user's only second factor, because the first
   * person to sign on could then enrol a new one.
   */
  async #needsAdministrator({ name, password, passkeys }: UserRecord): Promise<boolean> {
    const { factors, activePolicy } = this.#deps;
    if (password !== undefined) return true;
    if (passkeys.length === 0 || (activePolicy.known && !usesMfa(activePolicy.rules.policy))) return false;
    return (await factors.of(name)).totp === undefined;
  }

  /** A user who has never signed on stays disabled for a person who has taken over the name of a renamed one. */
  async #planUnblock(read: PersonRead, person: ScimUserRecord, actor: string): Promise<Effect[]> {
    const { record, state } = read;
    if (!record.disabled || record.changedBy !== SCIM_BLOCK) return [];
    const people =
      record.external === undefined ? await new Collection(this.#deps.store, this.prefix, this.decode).list() : [];
    if (people.some(({ id, formerUsers }) => id !== person.id && formerUsers.some((each) => each.id === state?.id)))
      return [];
    const enabled = { ...record, disabled: false, changedAtMs: Date.now() };
    const change = describeUserChange(enabled);
    return [[read.plan(enabled), { kind: 'user.reactivated', actor, subject: `user/${record.name}`, change }]];
  }
}

/**
 * Rejects the first sign-on of an inactive person. Such a person has no Xylem user yet, so SCIM had nothing to disable.
 */
export async function checkNotDeactivated(store: RegistryStore, { user, subject }: ExternalLogin): Promise<void> {
  const people = await new Collection(store, SCIM_USERS_PREFIX, decodeScimUser).list();
  const named = people.filter(({ attributes }) => normalizeUserName(attributes.userName) === user);
  const matched = [
    ...(named.length > 0 ? named : people.filter((person) => listCandidateNames(person).includes(user))),
    ...people.filter(({ attributes }) => attributes.externalId === subject),
  ];
  if (matched.some(({ attributes }) => !attributes.active))
    throw new RegistryRequestError('denied', 'the identity provider has deactivated the user; ask an administrator');
}
