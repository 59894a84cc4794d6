import { OWN_NAME } from '../rules/decide.ts';
import { hasRuleExpired } from '../rules/expiry.ts';
import { includesPort, SSH_PORT } from '../rules/ports.ts';
import { listSubjectKeys, matchesSubject, resolvePrincipals } from '../rules/principals.ts';
import { subjectKey } from '../rules/rule-index.ts';
import type { Policy, PolicyQuery, Rule, TargetPattern } from '../rules/types.ts';
import type { UserWithGroups } from './terms.ts';
import type { ReportUser, RowUser } from './types.ts';

export interface IndexedUser extends UserWithGroups {
  /** The user's position when all users are sorted by name, then by the start of their period. */
  readonly index: number;
  readonly user: ReportUser;
}

/** Returns the SSH accounts that a rule grants. */
export function listRuleAccounts({ logins = [OWN_NAME], kubernetesGroups, databaseRoles }: Rule): readonly string[] {
  return (kubernetesGroups ?? databaseRoles) === undefined ? logins : [];
}

/** Returns the SSH accounts that allow rules give a user now. A deny rule may still keep the user from a node. */
export function listUserAccounts(
  policy: Policy,
  { user, groups, nowMs }: Pick<PolicyQuery, 'user' | 'groups' | 'nowMs'>,
  userLogins: readonly string[] = [],
): string[] {
  const principals = resolvePrincipals(policy, user, groups);
  const accounts = policy.rules
    .filter((rule) => rule.effect === 'allow' && rule.requestable === undefined && !hasRuleExpired(rule, nowMs))
    .filter(({ subjects }) => subjects.some((subject) => matchesSubject(subject, principals)))
    .filter(({ logins, targets }) => logins !== undefined || targets.some(mayBeSshServer))
    .flatMap(listRuleAccounts);
  return [...new Set(accounts.flatMap((name) => (name === OWN_NAME ? [...userLogins, user] : name)))];
}

/**
 * Guesses from its ports whether a target is an SSH server, since the policy does not specify protocols. Accepts ports
 * that end in 22, such as 22, 2222 and 8022.
 */
function mayBeSshServer(target: TargetPattern): boolean {
  return (
    includesPort(target, SSH_PORT) ||
    target.ports?.some((port) => typeof port === 'number' && port % 100 === SSH_PORT) === true
  );
}

/** Finds the users to whom each rule applies. */
export class RuleMembers {
  readonly #bySubject = new Map<string, IndexedUser[]>();
  readonly #byRule = new Map<Rule, ReadonlySet<IndexedUser>>();

  constructor(policy: Policy, users: readonly ReportUser[]) {
    const sorted = users.toSorted((a, b) =>
      a.name === b.name ? a.period.fromMs - b.period.fromMs : a.name < b.name ? -1 : 1,
    );
    for (const [index, user] of sorted.entries()) {
      const { name, groups, groupsAfterSignOn, needsMfaToLogIn } = user;
      const principals = resolvePrincipals(policy, name, groupsAfterSignOn ?? groups);
      const beforeSignOn = groupsAfterSignOn && resolvePrincipals(policy, name, groups);
      const indexed = { index, user, principals, beforeSignOn, needsMfaToLogIn };
      for (const key of new Set([...listSubjectKeys(principals), ...listSubjectKeys(beforeSignOn ?? principals)])) {
        const list = this.#bySubject.get(key);
        if (list === undefined) this.#bySubject.set(key, [indexed]);
        else list.push(indexed);
      }
    }
  }

  hasAny({ subjects }: Rule): boolean {
    return subjects.some((subject) => this.#bySubject.has(subjectKey(subject)));
  }

  /** Returns the users whom the rule matches now or after they renew their single sign-on, sorted by `index`. */
  of(rule: Rule): ReadonlySet<IndexedUser> {
    return this.#byRule.getOrInsertComputed(rule, () => {
      const all = rule.subjects.flatMap((subject) => this.#bySubject.get(subjectKey(subject)) ?? []);
      return new Set(all.sort((a, b) => a.index - b.index));
    });
  }
}

export function toRowUser({ user: { name, kind, period, logins }, principals }: IndexedUser, rule: Rule): RowUser {
  const via = rule.subjects.filter((subject) => matchesSubject(subject, principals)).map(subjectKey);
  const ownAccounts = listRuleAccounts(rule).includes(OWN_NAME) ? [...new Set([...logins, name])] : [];
  return { name, kind, period, via, ownAccounts };
}
