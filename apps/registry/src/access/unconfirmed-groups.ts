import { isBasicGroupName } from '@xylem/base';
import { POLICY_LIMITS, requiresMfaToLogIn } from '@xylem/trust/policy';
import type { Policy, Rule, Subject } from '@xylem/trust/policy';
import type { UserRecord } from '../state/user-record.ts';

/**
 * A user's SSO groups expire with the login that reported them. However, the user can still sign in with a passkey or
 * SSH key, and their published ports stay open. An expired membership must stop granting access, but the deny and
 * record rules for that group must still apply.
 *
 * To achieve this, every deny or record rule that names a group gets an additional group, `unconfirmed:<rule>`. The
 * registry adds a user to that group if the user's membership of a group in the rule is unconfirmed. Root proxies and
 * agents of every format treat the additional group like any other.
 */

function unconfirmedGroup(rule: Rule): string {
  return `unconfirmed:${rule.name}`;
}

function restrictedGroups({ effect, subjects }: Rule): readonly string[] {
  return effect === 'allow' ? [] : subjects.flatMap((subject) => (subject.kind === 'group' ? [subject.group] : []));
}

/** Adds its `unconfirmed:` group to each deny or record rule that names a group. */
export function withUnconfirmedGroups(policy: Policy): Policy {
  const rules = policy.rules.flatMap((rule) => {
    if (restrictedGroups(rule).length === 0) return [rule];
    const subject: Subject = { kind: 'group', group: unconfirmedGroup(rule) };
    return rule.subjects.length < POLICY_LIMITS.names
      ? [{ ...rule, subjects: [...rule.subjects, subject] }]
      : [rule, { ...rule, subjects: [subject] }];
  });
  return { ...policy, rules };
}

/** Finds the `unconfirmed:` groups that a user belongs to under one policy. */
export class UnconfirmedGroups {
  readonly #byGroup = new Map<string, string[]>();
  /**
   * The `unconfirmed:` groups of rules that name a group which a format 2 registry would omit when it records a login.
   */
  readonly #ifIncomplete: string[] = [];

  constructor(policy: Policy) {
    for (const rule of policy.rules) {
      const groups = restrictedGroups(rule);
      const own = unconfirmedGroup(rule);
      for (const group of groups) this.#byGroup.set(group, [...(this.#byGroup.get(group) ?? []), own]);
      if (!groups.every(isBasicGroupName)) this.#ifIncomplete.push(own);
    }
  }

  of({ external }: UserRecord, nowMs: number): readonly string[] {
    if (external === undefined) return [];
    const expired = external.untilMs <= nowMs ? external.groups : [];
    const found = expired.flatMap((group) => this.#byGroup.get(group) ?? []);
    return [...new Set(external.complete === true ? found : [...found, ...this.#ifIncomplete])].sort();
  }
}

/** Whether the policy's `requireMfa` covers a user, also through an SSO group whose membership is unconfirmed. */
export function isMfaRequiredFor(policy: Policy, { name, groups, external }: UserRecord): boolean {
  const named = (policy.requireMfa ?? []).flatMap((subject) => (subject.kind === 'group' ? [subject.group] : []));
  const omitted =
    external === undefined || external.complete === true ? [] : named.filter((group) => !isBasicGroupName(group));
  return requiresMfaToLogIn(policy, name, [...groups, ...(external?.groups ?? []), ...omitted]);
}
