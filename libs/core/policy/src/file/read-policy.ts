import { BoundedMap } from '@xylem/base/bounded-map';
import { findStrayCharacter, removeByteOrderMarks, isBlankYaml } from '@xylem/base/yaml-characters';
import type { Policy } from '../rules/types.ts';
import * as z from 'zod';
import { mayExceedLimits } from './bounded-yaml.ts';
import { readByEntries } from './policy-text.ts';
import { MAX_COLLECTED_PROBLEMS, PolicyDocument, mappingToEntries } from './document.ts';
import type { YamlValue, PolicyProblem } from './document.ts';
import { POLICY_LIMITS, formatSchemaIssue, parsePolicyValues } from './schema.ts';
import { findSharingProblems } from './sharing-problems.ts';
import { findStrayPorts, withStrayPorts } from './stray-ports.ts';
import { pathInRule, subjectPathsInRule } from './warning-paths.ts';
import type { PolicyWarning } from './warning-paths.ts';
import { findPolicyWarnings } from './warnings.ts';
import type { KnownNames } from './warnings.ts';
import { findRouteProblems } from './route-problems.ts';
import { findWildcardProblems } from './wildcard-problems.ts';
import { resolveApps } from '../rules/reservations.ts';

export type ReadPolicyResult =
  | {
      readonly ok: true;
      readonly policy: Policy;
      /** Likely mistakes that do not invalidate the policy, one line each. */
      readonly warnings: readonly string[];
      /** The same warnings, for `locatePolicyWarnings`. */
      readonly warningsWithPaths: readonly PolicyWarning[];
      /** The warnings about syntax whose meaning has changed. Log these when loading a stored policy. */
      readonly notices: readonly string[];
    }
  /** Errors in document order, truncated after `MAX_PROBLEMS`. */
  | { readonly ok: false; readonly problems: readonly PolicyProblem[] };

interface ValidPolicy {
  readonly written: Policy;
  readonly resolved: Policy;
  readonly notices: readonly PolicyWarning[];
  /** Whether the text has also passed the checks of `readNewPolicy`. */
  readonly isNew: boolean;
}

/**
 * The latest valid policies by their text. Parsing a large policy takes hundreds of milliseconds, and an edit reads the
 * old and the new text in several places.
 */
const validPolicies = new BoundedMap<string, ValidPolicy>(2);

/** Part of the name of every rule and app that `toStoredText` adds. Users whom such a rule denies see it. */
export const STAND_IN_MARK = 'needs-xylem-0-9';
/** Maximum number of errors listed. The rest are only counted. */
const MAX_PROBLEMS = 50;
/** Keys whose values are mappings from names that the author chooses. */
const MAPPINGS: ReadonlySet<string> = new Set(['groups', 'apps']);
const labelledRules = z.object({ rules: z.array(z.object({ labels: z.record(z.string(), z.unknown()).optional() })) });
const TOO_LONG: ReadPolicyResult = {
  ok: false,
  problems: [
    {
      line: 1,
      column: 1,
      message: `the policy has more than ${POLICY_LIMITS.bytes} bytes; use groups and patterns to make it shorter`,
    },
  ],
};

/**
 * Parses and validates a policy document, reporting all errors together. To keep it unambiguous, anchors, merge keys,
 * tags and duplicate keys are rejected, and every scalar is a string.
 *
 * Accepts every policy that an earlier release could store. If a deny rule in such a policy is ambiguous, it denies the
 * targets of both interpretations.
 *
 * @param known Names from the registry's records, used for warnings.
 */
export function readPolicy(text: string, known?: KnownNames): ReadPolicyResult {
  return read(text, known, false);
}

/** Like `readPolicy`, but for a policy that is about to be stored. An ambiguous deny or record rule is an error. */
export function readNewPolicy(text: string, known?: KnownNames): ReadPolicyResult {
  return read(text, known, true);
}

/** Returns why a text must not replace the policy. A blank policy that is already stored stays valid. */
export function findBlankPolicyProblem(text: string): string | undefined {
  if (!isBlankYaml(text)) return undefined;
  const stray = findStrayCharacter(removeByteOrderMarks(text));
  if (stray !== undefined) return `line ${stray.line}: ${stray.message}`;
  return 'the policy is empty; check the file or the command that produced it; to deny everything on purpose, write "rules: []"';
}

function read(written: string, known: KnownNames | undefined, isNew: boolean): ReadPolicyResult {
  if (Buffer.byteLength(written) > POLICY_LIMITS.bytes) return TOO_LONG;
  const text = removeByteOrderMarks(written);
  const cached = validPolicies.get(text);
  if (cached !== undefined && (cached.isNew || !isNew)) return accept(cached, known);
  const maxTokens = isNew ? POLICY_LIMITS.tokens : Infinity;
  const values = mayExceedLimits(text, maxTokens) ? undefined : readByEntries(text);
  const document = new PolicyDocument(text, maxTokens, values);
  const isYaml = document.problems.length === 0;
  const plain = document.plain();
  // After a syntax error, schema errors such as missing keys would be misleading.
  if (!isYaml || document.problems.length >= MAX_COLLECTED_PROBLEMS) return refuse(document.problems, document);
  const problems = [...document.problems];
  const parsed = parsePolicyValues(withPairs(plain));
  for (const issue of parsed.error?.issues.slice(0, MAX_COLLECTED_PROBLEMS) ?? [])
    problems.push(issueToProblem(issue, document));
  if (problems.length >= MAX_COLLECTED_PROBLEMS) return refuse(problems, document);
  problems.push(...duplicateNames(plain, document));
  problems.push(...omittedLabelValues(plain, document).slice(0, MAX_COLLECTED_PROBLEMS));
  if (isNew || !parsed.success) problems.push(...strayPortProblems(plain, document).slice(0, MAX_COLLECTED_PROBLEMS));
  const checks = [findWildcardProblems, findRouteProblems, findSharingProblems];
  for (const { path, message } of parsed.success && isNew ? checks.flatMap((find) => find(parsed.data)) : [])
    problems.push({ ...document.locate(path), message });
  if (problems.length > 0 || !parsed.success) return refuse(problems, document);
  const strays = coverStrayPorts(parsed.data, plain);
  const { policy } = strays;
  const notices = [...anonymousNotices(plain), ...standInNotices(policy), ...strays.notices];
  const valid = { written: policy, resolved: resolveApps(policy), notices, isNew };
  validPolicies.set(text, valid);
  return accept(valid, known);
}

/** The warnings are found on first use, because most callers need only the policy. */
function accept({ written, resolved, notices }: ValidPolicy, known: KnownNames | undefined): ReadPolicyResult {
  let warnings: readonly PolicyWarning[] | undefined;
  const findWarnings = (): readonly PolicyWarning[] => (warnings ??= findPolicyWarnings(written, known, notices));
  return {
    ok: true,
    policy: resolved,
    get warnings() {
      return messagesOf(findWarnings());
    },
    get warningsWithPaths() {
      return findWarnings();
    },
    notices: messagesOf(notices),
  };
}

/**
 * Reports labels written without a value. YAML reads `env:` as `env: ''`, so a deny rule with a forgotten value would
 * silently deny nothing.
 */
function omittedLabelValues(plain: unknown, document: PolicyDocument): readonly PolicyProblem[] {
  return (labelledRules.safeParse(plain).data?.rules ?? []).flatMap(({ labels = {} }, index) =>
    Object.keys(labels)
      .slice(0, MAX_PROBLEMS)
      .flatMap((key) => {
        const path = ['rules', index, 'labels'];
        if (labels[key] !== '') return [];
        const { value } = document.findEntry(path, key);
        if (value !== undefined && value.end > value.start) return [];
        const message = "a label has no value; write '*' for any value, or '' for the empty value";
        return issueToProblem({ code: 'custom', path, message }, document);
      }),
  );
}

function messagesOf(warnings: readonly PolicyWarning[]): readonly string[] {
  return warnings.map(({ message }) => message);
}

/** Formats an error as `line 4, column 9: ...`. */
export function formatPolicyProblem({ line, column, message }: PolicyProblem): string {
  return `line ${line}, column ${column}: ${message}`;
}

function withPairs(plain: YamlValue): unknown {
  if (typeof plain === 'string' || isList(plain)) return plain;
  const pairs = Object.entries(plain).filter(([key]) => MAPPINGS.has(key));
  return { ...plain, ...Object.fromEntries(pairs.map(([key, value]) => [key, mappingToEntries(value)])) };
}

function issueToProblem(issue: z.core.$ZodIssue, document: PolicyDocument): PolicyProblem {
  const { path } = issue;
  const key = issue.code === 'unrecognized_keys' ? issue.keys[0] : undefined;
  const place = key === undefined ? document.locate(path) : document.locateKey(path, key);
  const last = path.at(-1);
  if (issue.code === 'invalid_type' && !document.has(path)) {
    return { ...place, message: `${formatPath(path.slice(0, -1))}the key ${JSON.stringify(last)} is missing; add it` };
  }
  return { ...place, message: `${formatPath(path)}${formatSchemaIssue(issue)}` };
}

/** Formats a path as a message prefix, such as `rules[2].sites: `. Indexes start at 1. */
function formatPath(path: readonly PropertyKey[]): string {
  if (path.length === 0) return '';
  const [first] = path;
  if (typeof first === 'string' && MAPPINGS.has(first) && path.length > 1) return `${first}: `;
  const steps = path.map((step, index) =>
    typeof step === 'number' ? `[${step + 1}]` : `${index === 0 ? '' : '.'}${String(step)}`,
  );
  return `${steps.join('')}: `;
}

function duplicateNames(plain: YamlValue, document: PolicyDocument): readonly PolicyProblem[] {
  const rules = getField(plain, 'rules');
  if (rules === undefined || typeof rules === 'string' || !isList(rules)) return [];
  const first = new Map<string, number>();
  const problems: PolicyProblem[] = [];
  for (const [index, rule] of rules.entries()) {
    const name = getField(rule, 'name');
    if (typeof name !== 'string') continue;
    const earlier = first.get(name);
    if (earlier === undefined) first.set(name, index);
    else {
      const { line } = document.locate(['rules', earlier, 'name']);
      const message = `rules[${index + 1}].name: the rule on line ${line} has the same name; rule names must be unique`;
      problems.push({ ...document.locate(['rules', index, 'name']), message });
    }
  }
  return problems;
}

/**
 * Returns errors for stray ports in deny and record rules. In an allow rule a stray port grants no access, so it is
 * only a warning.
 */
function strayPortProblems(plain: YamlValue, document: PolicyDocument): readonly PolicyProblem[] {
  return getList(plain, 'rules').flatMap((rule, position) => {
    if (getField(rule, 'allow') !== undefined) return [];
    return findStrayPorts(getList(rule, 'nodes')).map(({ index, message }) => {
      const path = ['rules', position, 'nodes', index];
      return { ...document.locate(path), message: `${formatPath(path)}${message}` };
    });
  });
}

function coverStrayPorts(policy: Policy, plain: YamlValue): { policy: Policy; notices: readonly PolicyWarning[] } {
  const nodes = new Map(getList(plain, 'rules').map((rule) => [getField(rule, 'name'), getList(rule, 'nodes')]));
  const notices: PolicyWarning[] = [];
  const rules = policy.rules.map((rule) => {
    const strays = findStrayPorts(nodes.get(rule.name) ?? []);
    const effect = rule.effect === 'allow' ? 'the port is not allowed' : 'the rule covers the port too';
    const paths = [pathInRule(rule.name, 'nodes')];
    for (const { message } of strays)
      notices.push({ message: `rule ${rule.name}: ${message} (until this is fixed, ${effect})`, paths });
    return strays.length === 0 || rule.effect === 'allow' ? rule : withStrayPorts(rule, strays);
  });
  return { policy: { ...policy, rules }, notices };
}

function standInNotices({ rules }: Policy): readonly PolicyWarning[] {
  if (!rules.some(({ name }) => name === STAND_IN_MARK)) return [];
  const message = `rule ${STAND_IN_MARK}: an edit through release 0.8 has removed the wildcards and routes of these apps, so they are closed; restore them from the version before that edit in the policy history`;
  return [{ message, paths: [pathInRule(STAND_IN_MARK, 'apps')] }];
}

function anonymousNotices(plain: YamlValue): readonly PolicyWarning[] {
  return getList(plain, 'rules').flatMap((rule) => {
    const name = getField(rule, 'name');
    const subjects = ['allow', 'deny', 'record', 'seal'].flatMap((effect) => getList(rule, effect));
    if (
      typeof name !== 'string' ||
      !subjects.some((subject) => typeof subject === 'string' && /^anonymous$/i.test(subject))
    )
      return [];
    const message = `rule ${name}: "anonymous" matches no users, because every dial now requires a login; remove it, or write "everyone" for all logged-in users`;
    return { message, paths: subjectPathsInRule(name, { spellings: ['anonymous'] }) };
  });
}

function getList(plain: YamlValue, key: string): readonly YamlValue[] {
  const value = getField(plain, key);
  return value !== undefined && isList(value) ? value : [];
}

function getField(plain: YamlValue | undefined, key: string): YamlValue | undefined {
  if (plain === undefined || typeof plain === 'string' || isList(plain)) return undefined;
  return plain[key];
}

function isList(plain: YamlValue): plain is readonly YamlValue[] {
  return Array.isArray(plain);
}

function refuse(problems: readonly PolicyProblem[], document: PolicyDocument): ReadPolicyResult {
  return { ok: false, problems: [...document.findStrayCharacters(), ...ordered(problems)] };
}

function ordered(problems: readonly PolicyProblem[]): readonly PolicyProblem[] {
  const sorted = [...problems].sort((a, b) => a.line - b.line || a.column - b.column);
  const more = sorted.length - MAX_PROBLEMS;
  const last = sorted[MAX_PROBLEMS];
  if (last === undefined) return sorted;
  const count = sorted.length < MAX_COLLECTED_PROBLEMS ? more : `at least ${more}`;
  return [...sorted.slice(0, MAX_PROBLEMS), { ...last, message: `and ${count} more problems` }];
}
