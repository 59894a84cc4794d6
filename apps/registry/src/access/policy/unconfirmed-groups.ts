import { createHash } from 'node:crypto';
import { isBasicGroupName } from '@xylem/base';
import { POLICY_LIMITS, UNCONFIRMED_PREFIX, requiresMfaToLogIn } from '@xylem/policy';
import type { Policy, Rule, Subject } from '@xylem/policy';
import { getUserGroups, listLapsedGroups } from '../../store/records/user-record.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

/**
 * A user's SSO groups expire with the login that reported them. However, the user can still sign in with a passkey or
 * SSH key, and their published ports stay open. An expired membership must stop granting access, but the deny and
 * record rules for that group must still apply. If the provider sent no groups claim, every membership is unconfirmed.
 *
 * To achieve this, every deny or record rule that names a group gets an additional group, `unconfirmed:<rule>`. The
 * registry adds a user to that group if the user's membership of a group in the rule is unconfirmed. Root proxies and
 * agents of every format treat the additional group like any other.
 *
 * An allow rule with `mfa` also restricts what other rules grant. No rule can require a factor without granting access,
 * so its targets are denied to its unconfirmed members until they sign on again.
 */

/**
 * Stands for the groups of all deny, record and seal rules, so that a user without a groups claim adds one name to a
 * leaf policy, and not one for each rule. No rule name contains `@`.
 */
const ALL_UNCONFIRMED = `${UNCONFIRMED_PREFIX}@all`;
const DENY_SUFFIX = '.sign-on-expired';
/** A rule name has at most 63 characters. */
const MAX_NAME_STEM = 63 - DENY_SUFFIX.length;

function unconfirmedGroup(rule: Rule): string {
  return `${UNCONFIRMED_PREFIX}${rule.name}`;
}

function restrictedGroups({ effect, subjects, mfaMs, requestable }: Rule): readonly string[] {
  const isRestricting = effect !== 'allow' || (mfaMs !== undefined && requestable === undefined);
  return isRestricting ? subjects.flatMap((subject) => (subject.kind === 'group' ? [subject.group] : [])) : [];
}

/**
 * Returns a deny rule for the targets of an allow rule. It needs a distinct name, because rules with labels are matched
 * to their fallbacks by name.
 */
function denyTargets({ name, leaves, targets, apps, labels, databaseRoles, untilMs }: Rule, subject: Subject): Rule {
  const optional = {
    ...(apps && { apps }),
    ...(labels && { labels }),
    ...(databaseRoles && { databaseRoles }),
    ...(untilMs !== undefined && { untilMs }),
  };
  const hash = name.length > MAX_NAME_STEM ? createHash('sha256').update(name).digest('hex').slice(0, 6) : '';
  const stem = hash === '' ? name : `${name.slice(0, MAX_NAME_STEM - hash.length)}${hash}`;
  return { name: `${stem}${DENY_SUFFIX}`, effect: 'deny', subjects: [subject], leaves, targets, ...optional };
}

/** Extends each restricting rule that names a group with the rule's own `unconfirmed:` group. */
export function withUnconfirmedGroups(policy: Policy): Policy {
  const rules = policy.rules.flatMap((rule) => {
    if (restrictedGroups(rule).length === 0) return [rule];
    const subject: Subject = { kind: 'group', group: unconfirmedGroup(rule) };
    if (rule.effect === 'allow') return [rule, denyTargets(rule, subject)];
    const added: readonly Subject[] = [subject, { kind: 'group', group: ALL_UNCONFIRMED }];
    return rule.subjects.length + added.length <= POLICY_LIMITS.names
      ? [{ ...rule, subjects: [...rule.subjects, ...added] }]
      : [rule, { ...rule, subjects: added }];
  });
  return { ...policy, rules };
}

/** Finds the `unconfirmed:` groups that a user belongs to under one policy. */
export class UnconfirmedGroups {
  readonly #byGroup = new Map<string, string[]>();
  /** Maps each `unconfirmed:` group to its rule, for allow rules only. */
  readonly #allowRules = new Map<string, Rule>();
  readonly #policy: Policy;

  constructor(policy: Policy) {
    this.#policy = policy;
    for (const rule of policy.rules) {
      const groups = restrictedGroups(rule);
      const own = unconfirmedGroup(rule);
      for (const group of groups) this.#byGroup.set(group, [...(this.#byGroup.get(group) ?? []), own]);
      if (rule.effect === 'allow' && groups.length > 0) this.#allowRules.set(own, rule);
    }
  }

  of(record: UserRecord, nowMs: number): readonly string[] {
    if (record.external === undefined) return [];
    const all = this.#listPossible(record, nowMs);
    return [...new Set(all)].filter((own) => !this.#stillMatches(this.#allowRules.get(own), record, nowMs)).sort();
  }

  #listPossible(record: UserRecord, nowMs: number): readonly string[] {
    if (record.external?.complete === false && this.#byGroup.size > 0)
      return [ALL_UNCONFIRMED, ...this.#allowRules.keys()];
    const possible = [...listLapsedGroups(record, nowMs), ...listUnreported(record, this.#byGroup.keys())];
    return possible.flatMap((group) => this.#byGroup.get(group) ?? []);
  }

  /** Whether a rule covers the user even without the unconfirmed groups. If so, the rule's `mfa` applies as usual. */
  #stillMatches(rule: Rule | undefined, record: UserRecord, nowMs: number): boolean {
    if (rule === undefined) return false;
    const confirmed = getUserGroups(record, nowMs);
    return rule.subjects.some((subject) => {
      if (subject.kind !== 'group') return subject.kind === 'everyone' || subject.user === record.name;
      return (
        confirmed.includes(subject.group) || this.#policy.groups.get(subject.group)?.includes(record.name) === true
      );
    });
  }
}

/** Returns the groups of which the last sign-on does not show whether the user is a member. */
function listUnreported({ external }: UserRecord, groups: Iterable<string>): readonly string[] {
  if (external === undefined || external.complete === true) return [];
  // A sign-on that was stored without `complete` lists only the groups with basic names.
  return [...groups].filter((group) => external.complete === false || !isBasicGroupName(group));
}

/** Whether the policy's `requireMfa` covers a user. Unconfirmed SSO group memberships count too. */
export function isMfaRequiredFor(policy: Policy, record: UserRecord): boolean {
  const { name, groups, external } = record;
  const named = (policy.requireMfa ?? []).flatMap((subject) => (subject.kind === 'group' ? [subject.group] : []));
  return requiresMfaToLogIn(policy, name, [...groups, ...(external?.groups ?? []), ...listUnreported(record, named)]);
}
