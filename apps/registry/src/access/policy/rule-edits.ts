/** The edits of the policy's text that forms and commands make. Each throws a RegistryRequestError for invalid input. */
import { isDeepStrictEqual } from 'node:util';
import { isRecord, suggest } from '@xylem/base';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { formatSubject, parseRuleSubject, ruleSchema, toRecordedTarget } from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import { isSimpleRule } from '@xylem/policy/review';
import type { YamlText } from '@xylem/service/yaml-text';
import type { admin } from '@xylem/wire/admin';

/** Leaves room for a number and for `-recorded` in a rule's name. */
const MAX_STEM = 44;
const ROLE_LISTS = { admin: 'admins', auditor: 'auditors' } as const;
/** The name of a record rule that `grantAccess` has added. */
const RECORDED_NAME = /-recorded(?:-\d+)?$/;

/** @param requestable The rule's key of that name, if the access needs an approved request. */
export function grantAccess(text: YamlText, policy: Policy, grant: admin.PolicyGrant, requestable = {}): YamlText {
  const { subject, sites, nodes, labels, logins, until, mfa } = grant;
  if (labels.length === 0 && (sites.length === 0 || nodes.length === 0))
    throw new RegistryRequestError('invalid', 'name both a site and a node, or a label', "'*' stands for all");
  if (policy.rules.some(({ name }) => name === grant.name))
    throw new RegistryRequestError('exists', `a rule is already named ${grant.name}`, 'choose another name');
  const scope = { sites, nodes, labels: groupLabels(labels) };
  const stem = grant.name || toStem(`${subject.replace(/^(user|group):/, '')}-${labels[0] ?? sites[0]}`);
  const allowed = addRule(text, policy, { name: stem, allow: [subject], ...scope, logins, until, mfa, requestable });
  const name = `${stem.slice(0, MAX_STEM)}-recorded`;
  return grant.record ? addRule(allowed, policy, { name, record: [subject], ...scope, until }) : allowed;
}

/** Omits the empty keys, and numbers the name if it is taken. Does nothing if a rule has the same effect already. */
function addRule(
  text: YamlText,
  { rules }: Policy,
  keys: { readonly name: string } & Record<string, unknown>,
): YamlText {
  let { name } = keys;
  const taken = new Set(rules.flatMap((rule) => (rule.isDerived === true ? [] : rule.name)));
  for (let number = 2; taken.has(name) || findRule(text, name) !== -1; number += 1) name = `${keys.name}-${number}`;
  const written = Object.fromEntries(
    Object.entries({ ...keys, name }).filter(([, value]) => Object.keys(value).length > 0),
  );
  const { data: rule, error } = ruleSchema.safeParse(written);
  if (rule === undefined)
    throw new RegistryRequestError(
      'invalid',
      error.issues.map(({ path, message }) => `${String(path[0] ?? 'rule')}: ${message}`).join('; '),
    );
  const covers = (other: Rule): boolean =>
    other.subjects.some((each) => isDeepStrictEqual([each], rule.subjects)) &&
    isDeepStrictEqual({ ...other, name, subjects: rule.subjects }, rule);
  return rules.some(covers) ? text : text.append(['rules'], written);
}

function groupLabels(pairs: readonly string[]): Record<string, string | readonly string[]> {
  const invalid = pairs.find((pair) => !pair.includes('='));
  if (invalid !== undefined)
    throw new RegistryRequestError('invalid', `the label ${JSON.stringify(invalid)} has no value`, 'write KEY=VALUE');
  const byKey = [...Map.groupBy(pairs, (pair) => pair.slice(0, pair.indexOf('=')))];
  return Object.fromEntries(
    byKey.map(([key, all]) => {
      const values = all.map((pair) => pair.slice(key.length + 1));
      return [key, values.length === 1 ? values.join() : values];
    }),
  );
}

function toStem(text: string): string {
  const words = text
    .normalize('NFKD')
    .toLowerCase()
    .match(/[a-z\d]+/g) ?? ['access'];
  return words.join('-').slice(0, MAX_STEM).replace(/-$/, '');
}

/** Whether `revokeAccess` may edit this entry of the policy's text. */
export function mayBeRevoked(entry: unknown, { subject, rule }: admin.PolicyRevocation): boolean {
  if (!isRecord(entry)) return false;
  const isRecorded = (each: unknown): boolean => normalizeSubject(each) === normalizeSubject(subject);
  return entry['name'] === rule || (Array.isArray(entry['record']) && entry['record'].some(isRecorded));
}

export function revokeAccess(
  text: YamlText,
  { rules }: Policy,
  { subject, rule: name }: admin.PolicyRevocation,
): YamlText {
  const rule = rules.find((each) => each.name === name);
  // The record rule has gone with its grant. A failure would stop a script before its next revocation.
  if (rule === undefined && isRevokedRecordRule(rules, name, subject)) return text;
  if (rule === undefined || findRule(text, name) === -1)
    throw notFoundError('invalid', `the policy has no rule ${JSON.stringify(name)}`, suggest('see-policy'));
  if (!isSimpleRule(rule))
    throw new RegistryRequestError(
      'invalid',
      `rule ${name} has keys that a summary does not show`,
      "edit the policy's text",
    );
  const ended = [rule, ...findOwnRecordRules(rules, rule, subject)];
  return ended.reduce((edited, each) => removeSubject(edited, each, subject), text);
}

/** Whether an unknown name stands for a record rule. It could also misspell another of the subject's rules. */
function isRevokedRecordRule(rules: readonly Rule[], name: string, subject: string): boolean {
  const lookalikes = rules.filter((rule) => rule.effect !== 'record' && RECORDED_NAME.test(rule.name));
  return RECORDED_NAME.test(name) && !lookalikes.some((rule) => listsSubject(rule, subject));
}

function listsSubject({ subjects }: Rule, subject: string): boolean {
  return subjects.some((each) => formatSubject(each) === normalizeSubject(subject));
}

/** Returns the record rules that came with a grant. Grants for the same nodes share one, which goes with the last of them. */
function findOwnRecordRules(rules: readonly Rule[], grant: Rule, subject: string): readonly Rule[] {
  const scopeOf = ({ leaves, targets, labels, untilMs }: Rule) => [
    leaves,
    targets.map(toRecordedTarget),
    labels,
    untilMs,
  ];
  const alike = rules.filter(
    (rule) => rule !== grant && isDeepStrictEqual(scopeOf(rule), scopeOf(grant)) && listsSubject(rule, subject),
  );
  if (grant.effect !== 'allow' || alike.some(({ effect }) => effect === 'allow')) return [];
  return alike.filter((rule) => rule.effect === 'record' && RECORDED_NAME.test(rule.name) && isSimpleRule(rule));
}

function removeSubject(text: YamlText, { name, effect }: Rule, subject: string): YamlText {
  const index = findRule(text, name);
  const path = ['rules', index, effect];
  const [all, others] = [listItems(text, path), listOthers(text, path, subject)];
  if (others.length === all.length)
    throw notFoundError('invalid', `rule ${name} does not list ${subject}`, `it lists: ${all.join(', ')}`);
  return others.length === 0 ? text.remove(['rules'], index) : setList(text, path, others);
}

export function setRole(text: YamlText, { subject, role }: admin.PolicyRole): YamlText {
  if (role !== 'none' && !Object.hasOwn(ROLE_LISTS, role))
    throw new RegistryRequestError('invalid', `there is no role ${JSON.stringify(role)}`, 'use admin, auditor or none');
  let edited = text;
  for (const [name, key] of Object.entries(ROLE_LISTS)) {
    const others = listOthers(edited, [key], subject);
    const isListed = others.length < listItems(edited, [key]).length;
    if (name === role && !isListed) edited = edited.append([key], subject);
    if (name !== role && isListed) edited = setList(edited, [key], others);
  }
  return edited;
}

export function listItems(text: YamlText, path: readonly (string | number)[]): readonly unknown[] {
  return [text.get(path) ?? []].flat();
}

export function listOthers(text: YamlText, path: readonly (string | number)[], subject: string): readonly unknown[] {
  return listItems(text, path).filter((each) => normalizeSubject(each) !== normalizeSubject(subject));
}

/** Gives `Carol` and `user:carol` the same spelling. */
export function normalizeSubject(subject: unknown): string {
  const parsed = parseRuleSubject(String(subject));
  return parsed.ok && parsed.value !== undefined ? formatSubject(parsed.value) : String(subject);
}

/** Edits a list item by item, which preserves the YAML comments of unchanged items. */
export function setList(policy: YamlText, path: readonly (string | number)[], items: readonly unknown[]): YamlText {
  const earlier = policy.get(path);
  if (!Array.isArray(earlier)) return policy.set(path, items);
  let edited = policy;
  for (const item of items) if (!earlier.includes(item)) edited = edited.append(path, item);
  for (let at = earlier.length - 1; at >= 0; at -= 1)
    if (!items.includes(earlier[at])) edited = edited.remove(path, at);
  return edited;
}

export function findRule(policy: YamlText, name: string): number {
  return Object.keys(policy.get(['rules']) ?? []).findIndex((index) => policy.get(['rules', index, 'name']) === name);
}
