/** Lists the policy entries for each user and group, as plain data for display. Runs in Node and in browsers. */
import { PolicyDocument } from './file/document.ts';
import { formatSubject, formatTargetPattern } from './file/grammar.ts';
import { readPolicy } from './file/read-policy.ts';
import { formatLabelSelector } from './labels/selector.ts';
import { describeDatabaseRoles } from './rules/databases.ts';
import { formatAccessDuration } from './rules/expiry.ts';
import { listSubjectUses } from './rules/subject-roles.ts';
import type { SubjectRole } from './rules/subject-roles.ts';
import type { Rule, SharingEntry, Subject } from './rules/types.ts';

export interface RuleOutline {
  readonly name: string;
  readonly sites: readonly string[];
  /** Node and network patterns with their ports, or apps. */
  readonly targets: readonly string[];
  /** The rule's label selector as text, or an empty string if it has none. */
  readonly labels: string;
  readonly logins: readonly string[];
  /** Such as `reader` or `writer in orders`. */
  readonly databaseRoles: readonly string[];
  readonly untilMs: number | undefined;
  readonly mfaMs: number | undefined;
  /** Such as `for up to 4h, approved by group:leads`. Empty if the access needs no request. */
  readonly requestTerms: string;
  /** The rule as it is written, if the other fields do not describe it in full. */
  readonly text: string | undefined;
}

export interface SubjectOutline {
  readonly subject: Subject;
  readonly role: SubjectRole;
  readonly rule: RuleOutline | undefined;
  readonly sharing?: SharingEntry;
}

export interface PolicyOutline {
  /** The members of the groups that the policy itself defines. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly uses: readonly SubjectOutline[];
}

/** Returns undefined if the text is not a valid policy. */
export function outlinePolicyText(text: string): PolicyOutline | undefined {
  const outcome = readPolicy(text);
  if (!outcome.ok) return undefined;
  const rules = outcome.policy.rules.filter(({ isDerived }) => isDerived !== true);
  const texts = rules.every(isSimpleRule) ? undefined : indexRuleTexts(text);
  const outline = (rule: Rule): RuleOutline =>
    outlineRule(rule, isSimpleRule(rule) ? undefined : (texts?.get(rule.name) ?? ''));
  const uses = listSubjectUses({ ...outcome.policy, rules }).map((use) => ({
    ...use,
    rule: use.rule && outline(use.rule),
  }));
  return { groups: outcome.policy.groups, uses };
}

const SIMPLE_KEYS = [
  'name',
  'effect',
  'subjects',
  'leaves',
  'targets',
  'labels',
  'apps',
  'logins',
  'untilMs',
  'mfaMs',
  'requestable',
];

/** Whether an outline shows the whole rule. Only such a rule may be changed without an editor. */
export function isSimpleRule(rule: Rule): boolean {
  return Object.keys(rule).every((key) => SIMPLE_KEYS.includes(key));
}

function indexRuleTexts(text: string): ReadonlyMap<string | undefined, string> {
  const document = new PolicyDocument(text);
  const texts = new Map<string | undefined, string>();
  for (let index = 0; document.has(['rules', index]); index += 1) {
    const [start = 0, end = 0] = document.findRange(['rules', index]) ?? [];
    const indent = ' '.repeat(start - text.lastIndexOf('\n', start) - 1);
    const source = text.slice(start, end).trimEnd().replaceAll(`\n${indent}`, '\n');
    texts.set(document.findEntry(['rules', index], 'name').value?.text, source);
  }
  return texts;
}

function describeRequestTerms({ maxDurationMs, approvers }: NonNullable<Rule['requestable']>): string {
  return `for up to ${formatAccessDuration(maxDurationMs)}, approved by ${approvers.map(formatSubject).join(' or ')}`;
}

function outlineRule(rule: Rule, text: string | undefined): RuleOutline {
  const { name, leaves, targets, labels, logins = [], untilMs, mfaMs, requestable } = rule;
  const selector = labels === undefined ? '' : formatLabelSelector(labels);
  return {
    name,
    sites: leaves,
    targets:
      rule.apps?.flatMap(({ host, isRoute }) => (isRoute ? [] : `app ${host}`)) ?? targets.map(formatTargetPattern),
    labels: selector,
    logins,
    databaseRoles: describeDatabaseRoles([rule]),
    untilMs,
    mfaMs,
    requestTerms: requestable === undefined ? '' : describeRequestTerms(requestable),
    text,
  };
}
