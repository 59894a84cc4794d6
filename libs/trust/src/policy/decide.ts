import { matchesPattern } from './pattern.ts';
import { firstPortOutside, includesPort } from './ports.ts';
import { isSubject, principalsOf, subjectKeysOf } from './principals.ts';
import type { Principals } from './principals.ts';
import { allowedBy, deniedBy, nearestMiss, noneAllows } from './reason.ts';
import { candidates } from './rule-index.ts';
import type { Decision, DialQuestion, Policy, PortSpec, Rule, TargetPattern, Place } from './types.ts';

const TCP_PORTS = [{ from: 1, to: 65_535 }];
/** Placeholder in a rule's `logins` for the requesting user's name. */
const OWN_NAME = '{user}';

/**
 * Decides whether a dial is allowed. Deny rules take precedence over allow rules, and the default is to deny. Rule
 * order is irrelevant: if several rules apply equally, the one whose name sorts first is reported.
 *
 * The function is pure. It examines only the rules indexed under the leaf cluster or under the user, whichever are
 * fewer. The reason may need all rules, so it is computed lazily.
 */
export function decide(policy: Policy, question: DialQuestion): Decision {
  const principals = principalsOf(policy, question.user, question.groups);
  let denying: Rule | undefined;
  let allowing: Rule | undefined;
  let recording: Rule | undefined;
  for (const rule of candidates(policy, subjectKeysOf(principals), question.leaf)) {
    if (!speaksOf(rule, principals, question) || !targetsOf(rule, question).some(hasPort(question.port))) continue;
    if (rule.effect === 'deny') denying = firstOf(denying, rule);
    else if (rule.effect === 'allow') allowing = firstOf(allowing, rule);
    else recording = firstOf(recording, rule);
  }
  return decisionOf(policy, principals, question, { denying, allowing, recording });
}

/**
 * Like `decide`, for a node whose port is not yet known: allows the dial if any port would be allowed. It costs about
 * one decision, however many ports the policy lists.
 */
export function decideSomePort(policy: Policy, question: Omit<DialQuestion, 'port'>): Decision {
  const principals = principalsOf(policy, question.user, question.groups);
  const rules = candidates(policy, subjectKeysOf(principals), question.leaf).filter((rule) =>
    speaksOf(rule, principals, question),
  );
  const denied = portsOf(rules, 'deny', question);
  const allowed = portsOf(rules, 'allow', question);
  const port = denied === 'every' ? undefined : firstPortOutside(allowed === 'every' ? TCP_PORTS : allowed, denied);
  // If no port is allowed, test an unlisted one, so that a deny rule is reported only if it covers every port.
  const listed = [denied, allowed].flatMap((ports) => (ports === 'every' ? [] : ports));
  return decide(policy, { ...question, port: port ?? firstPortOutside(TCP_PORTS, listed) ?? 1 });
}

/**
 * Returns the SSH logins granted by all rules that allow the dial, the user's own name first. Empty if it is denied.
 */
export function loginsFor(policy: Policy, question: DialQuestion): readonly string[] {
  if (!decide(policy, question).allowed) return [];
  const logins = rulesFor(policy, question)
    .filter((rule) => rule.effect === 'allow')
    .flatMap((rule) => rule.logins ?? [OWN_NAME])
    .map((login) => (login === OWN_NAME ? question.user : login));
  const isOwn = (login: string): number => (login === question.user ? 0 : 1);
  return [...new Set(logins)].sort((a, b) => isOwn(a) - isOwn(b) || (a < b ? -1 : 1));
}

/** Returns the rules that match a dial. */
function rulesFor(policy: Policy, question: DialQuestion): readonly Rule[] {
  const principals = principalsOf(policy, question.user, question.groups);
  return candidates(policy, subjectKeysOf(principals), question.leaf)
    .filter((rule) => speaksOf(rule, principals, question))
    .filter((rule) => targetsOf(rule, question).some(hasPort(question.port)));
}

function decisionOf(
  policy: Policy,
  principals: Principals,
  question: DialQuestion,
  { denying, allowing, recording }: Readonly<Record<'denying' | 'allowing' | 'recording', Rule | undefined>>,
): Decision {
  if (denying !== undefined) {
    return {
      allowed: false,
      rule: denying.name,
      recordedBy: undefined,
      get reason() {
        return deniedBy(denying, allowing, principals, question);
      },
    };
  }
  if (allowing !== undefined) {
    return {
      allowed: true,
      rule: allowing.name,
      recordedBy: recording?.name,
      get reason() {
        return allowedBy(allowing, recording, principals, question);
      },
    };
  }
  return {
    allowed: false,
    rule: undefined,
    recordedBy: undefined,
    get reason() {
      const { rules } = policy;
      return nearestMiss(rules, principals, question) ?? noneAllows(rules, principals, question);
    },
  };
}

function speaksOf(rule: Rule, principals: Principals, { leaf }: Pick<DialQuestion, 'leaf'>): boolean {
  return (
    rule.leaves.some((pattern) => matchesPattern(pattern, leaf)) &&
    rule.subjects.some((subject) => isSubject(subject, principals))
  );
}

function targetsOf({ targets }: Rule, { node }: Pick<DialQuestion, 'node'>): readonly TargetPattern[] {
  return targets.filter((target) => matchesPattern(target.node, node));
}

function hasPort(port: number): (target: TargetPattern) => boolean {
  return (target) => includesPort(target, port);
}

/** Returns the ports of a node that rules with this effect match. */
function portsOf(
  rules: readonly Rule[],
  effect: Rule['effect'],
  question: Pick<DialQuestion, 'node'>,
): readonly PortSpec[] | 'every' {
  const ports = new Set<PortSpec>();
  for (const rule of rules) {
    if (rule.effect !== effect) continue;
    for (const target of targetsOf(rule, question)) {
      if (target.ports === undefined) return 'every';
      for (const port of target.ports) ports.add(port);
    }
  }
  return [...ports];
}

function firstOf(found: Rule | undefined, rule: Rule): Rule {
  return found === undefined || rule.name < found.name ? rule : found;
}

/**
 * Whether the user may publish the target at a port or host name of the root cluster. A rule that allows the dial must
 * list that location. Targets that require recording, and the host names of apps, cannot be published.
 */
export function mayPublish(policy: Policy, question: DialQuestion, at: number | string): boolean {
  const isTaken = typeof at === 'string' && policy.apps?.has(at) === true;
  return !isTaken && placesFor(policy, question).some((place) => isAt(place, at));
}

/** Returns the locations at which the user may publish the target. */
export function placesFor(policy: Policy, question: DialQuestion): readonly Place[] {
  const { allowed, recordedBy } = decide(policy, question);
  if (!allowed || recordedBy !== undefined) return [];
  return rulesFor(policy, question).flatMap(({ effect, publish = [] }) => (effect === 'allow' ? publish : []));
}

/** Whether a port or host name matches a publish location. */
export function isAt(place: Place, at: number | string): boolean {
  if (typeof place === 'string') return typeof at === 'string' && matchesPattern(place, at);
  return typeof at === 'number' && place.from <= at && at <= place.to;
}
