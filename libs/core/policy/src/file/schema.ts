import { isRecord, parseDuration, quoteAscii } from '@xylem/base';
import { KUBERNETES_NODE, KUBERNETES_PORT } from '../rules/kubernetes.ts';
import { SSH_PORT } from '../rules/ports.ts';
import { SHARING_WAYS } from '../rules/types.ts';
import type { Policy, Rule, SharingEntry } from '../rules/types.ts';
import * as z from 'zod';
import { APP_KEYS, ROUTE_KEYS, appSchema } from './apps.ts';
import { MAX_DATABASE_ROLES, parseDatabasePattern, parseDatabaseRole } from './databases.ts';
import {
  parseAdmin,
  parseAppKey,
  parseAuditor,
  parseGroupName,
  parseLogin,
  parsePattern,
  parsePublishLocation,
  parseRuleName,
  parseRuleSubject,
  parseTargetPattern,
  parseUserName,
} from './grammar.ts';
import type { PolicyParseResult } from './grammar.ts';
import { KUBERNETES_TARGETS, MAX_KUBERNETES_GROUPS, parseKubernetesGroup } from './kubernetes-groups.ts';
import { countNetworkEntries, parseNetworkTarget } from './networks.ts';
import {
  MAX_RECORDING_RECIPIENTS,
  isPostQuantumRecipient,
  parseRecordedChannel,
  parseRecordingRecipient,
} from './recordings.ts';
import { ruleLabelsSchema } from './rule-labels.ts';
import { parseShareDomain } from './sharing.ts';
import { REQUESTABLE_KEYS, parseApprover, parseMaxDuration, parseUntil } from './temporary.ts';
import { toNamedApp, withApps } from '../rules/apps.ts';

/** Size limits of a policy document (docs/reference/limits.md). */
export const POLICY_LIMITS = {
  bytes: 1_048_576,
  /** Maximum number of YAML tokens in a new policy. A policy of the maximum byte size has about 300,000. */
  tokens: 400_000,
  rules: 10_000,
  /** Maximum entries in each list of a rule. */
  names: 256,
  /** Maximum number of groups, of members per group, and of administrators. */
  members: 10_000,
  apps: 1_000,
} as const;

/** Wraps a string parser as a schema. With YAML's failsafe schema, even `no`, `1e3` and `0755` arrive as strings. */
function parsed<Value>(parse: (text: string) => PolicyParseResult<Value>) {
  return z.string().transform((text, context): Value => {
    const outcome = parse(text);
    if (outcome.ok) return outcome.value;
    context.addIssue({ code: 'custom', message: outcome.why });
    return z.NEVER;
  });
}

function names<Value>(parse: (text: string) => PolicyParseResult<Value>) {
  return z.array(parsed(parse)).min(1).max(POLICY_LIMITS.names);
}

const MAX_MFA_AGE_MS = 30 * 24 * 3_600_000;

function parseMfaAge(text: string): PolicyParseResult<number> {
  const value = parseDuration(text) ?? 0;
  if (value > 0 && value <= MAX_MFA_AGE_MS && value % 1_000 === 0) return { ok: true, value };
  const remedy = 'write the maximum time since second-factor verification, from 1s to 30d, such as 10m';
  return { ok: false, why: `invalid duration ${quoteAscii(text)}; ${remedy}` };
}

const EFFECTS = ['allow', 'deny', 'record', 'seal'] as const;
const APP_RULE_KEYS = ['name', 'allow', 'deny', 'apps', 'until', 'requestable', 'mfa', 'delegate'];
const REQUESTABLE_SHAPE = 'must be a mapping, such as { approvers: [group:dba], maxDuration: 4h }';

const EVERY_NODE = [{ node: '*', ports: undefined }];

/** Lets a check for a missing key run even if the rule has other problems, so that all are reported together. */
function isMapping({ value }: { readonly value: unknown }): boolean {
  return isRecord(value);
}

const flag = z
  .string()
  .toLowerCase()
  .pipe(z.enum(['true', 'false']))
  .transform((text) => text === 'true');

export const ruleSchema = z
  .strictObject({
    name: parsed(parseRuleName),
    allow: names(parseRuleSubject).optional(),
    deny: names(parseRuleSubject).optional(),
    record: names(parseRuleSubject).optional(),
    seal: names(parseRuleSubject).optional(),
    sites: names(parsePattern).optional(),
    leaves: names(parsePattern).optional(),
    nodes: names(parseTargetPattern).optional(),
    networks: names(parseNetworkTarget).optional(),
    labels: ruleLabelsSchema.optional(),
    apps: names(parseAppKey).optional(),
    logins: names(parseLogin).optional(),
    kubernetesGroups: z.array(parsed(parseKubernetesGroup)).min(1).max(MAX_KUBERNETES_GROUPS).optional(),
    databaseRoles: z.array(parsed(parseDatabaseRole)).min(1).max(MAX_DATABASE_ROLES).optional(),
    databaseSessionRole: parsed(parseDatabaseRole).optional(),
    databases: names(parseDatabasePattern).optional(),
    parameters: flag.optional(),
    channels: names(parseRecordedChannel).optional(),
    publish: names(parsePublishLocation).optional(),
    delegate: flag.optional(),
    until: parsed(parseUntil).optional(),
    mfa: parsed(parseMfaAge).optional(),
    requestable: z
      .strictObject({ approvers: names(parseApprover), maxDuration: parsed(parseMaxDuration) }, REQUESTABLE_SHAPE)
      .transform(({ approvers, maxDuration }) => ({ approvers, maxDurationMs: maxDuration }))
      .optional(),
  })
  .refine(({ sites, leaves, labels, apps }) => (sites ?? leaves ?? labels ?? apps) !== undefined, {
    error: 'the key "sites" is missing; add it, or add "labels"',
    when: isMapping,
  })
  .refine(({ sites, leaves }) => sites === undefined || leaves === undefined, {
    error: 'has both sites and leaves, which are two names for the same key; list all sites under sites',
    when: isMapping,
  })
  .refine(
    ({ nodes, networks, labels, kubernetesGroups, apps }) =>
      (nodes ?? networks ?? labels ?? kubernetesGroups ?? apps) !== undefined,
    {
      error: 'the key "nodes" is missing; add it, or add "networks"',
      when: isMapping,
    },
  )
  .superRefine((written, context) => {
    const other = (['nodes', 'networks', 'logins', 'publish'] as const).find((key) => written[key] !== undefined);
    if (written.kubernetesGroups === undefined || other === undefined) return;
    const message = `has both kubernetesGroups and ${other}; move kubernetesGroups to a rule of its own`;
    context.addIssue({ code: 'custom', message });
  })
  .superRefine((written, context) => {
    const other = (['networks', 'logins', 'kubernetesGroups', 'publish'] as const).find(
      (key) => written[key] !== undefined,
    );
    if (written.databaseRoles === undefined || other === undefined) return;
    const message = `has both databaseRoles and ${other}; move databaseRoles to a rule of its own`;
    context.addIssue({ code: 'custom', message });
  })
  .superRefine((written, context) => {
    const other = Object.keys(written).find((key) => !APP_RULE_KEYS.includes(key));
    if (written.apps === undefined || other === undefined) return;
    const message = `has both apps and ${other}; a rule for apps can have only ${APP_RULE_KEYS.join(', ')}`;
    context.addIssue({ code: 'custom', message });
  })
  .refine(({ allow, databases, databaseRoles }) => !allow || !databases || databaseRoles !== undefined, {
    error: 'has databases but no databaseRoles; list the roles that it grants in those databases',
  })
  .refine(({ databaseRoles = [], databaseSessionRole: role }) => role === undefined || databaseRoles.includes(role), {
    error: 'has a databaseSessionRole that is not among its databaseRoles; add the role there',
  })
  .transform(({ name, labels, logins, kubernetesGroups, publish, until, requestable, mfa, ...rest }, context): Rule => {
    // Omitted `sites` and `nodes` default to `*`, so a rule with only labels selects among all sites and nodes.
    const { sites = ['*'], leaves = sites, networks = [], nodes = networks.length === 0 ? EVERY_NODE : [] } = rest;
    const [written, ...more] = EFFECTS.filter((effect) => rest[effect] !== undefined);
    if (written === undefined || more.length > 0) {
      const which = written === undefined ? 'none' : 'more than one';
      context.addIssue({
        code: 'custom',
        message: `has ${which} of allow, deny, record and seal; specify exactly one`,
      });
      return z.NEVER;
    }
    // Releases 0.7 and 0.8 reject the whole policy if such a rule has the maximum number of sites.
    if ((written === 'seal' || mfa !== undefined) && leaves.length === POLICY_LIMITS.names) {
      context.addIssue({ code: 'custom', message: `has more than ${POLICY_LIMITS.names - 1} sites; use patterns` });
      return z.NEVER;
    }
    const targets = [...nodes, ...networks].map(({ node, ports }) =>
      written === 'record' ? toRecordedTarget({ node, ports }) : { node, ports },
    );
    if (nodes.length + countNetworkEntries(targets.slice(nodes.length)) > POLICY_LIMITS.names) {
      context.addIssue({ code: 'custom', message: 'has too many nodes and networks; split it into several rules' });
      return z.NEVER;
    }
    const { databaseRoles, databases, delegate } = rest;
    const [given] =
      Object.entries({ logins, kubernetesGroups, databaseRoles, databases, publish, delegate, requestable, mfa }).find(
        ([, value]) => value !== undefined,
      ) ?? [];
    if (written !== 'allow' && given !== undefined) {
      context.addIssue({ code: 'custom', message: `has ${given}, which is valid only in an allow rule` });
      return z.NEVER;
    }
    const recordKey = (['channels', 'parameters'] as const).find((key) => rest[key] !== undefined);
    if (written !== 'record' && recordKey !== undefined) {
      context.addIssue({ code: 'custom', message: `has ${recordKey}, which is valid only in a record rule` });
      return z.NEVER;
    }
    const rule: Rule = {
      name,
      effect: written,
      subjects: (rest[written] ?? []).filter((subject) => subject !== undefined),
      leaves,
      targets,
      ...(labels && { labels }),
      ...(logins === undefined ? {} : { logins }),
      ...(kubernetesGroups && { kubernetesGroups, targets: KUBERNETES_TARGETS }),
      ...(databaseRoles && { databaseRoles: [...new Set(databaseRoles)] }),
      ...(rest.databaseSessionRole !== undefined && { databaseSessionRole: rest.databaseSessionRole }),
      ...(databases && { databases: [...new Set(databases)] }),
      ...(rest.parameters === true && { parameters: true }),
      ...(rest.channels && { channels: [...new Set(rest.channels)] }),
      ...(publish === undefined ? {} : { publish }),
      ...(delegate === false && { forbidsDelegation: true }),
      ...(until === undefined ? {} : { untilMs: until }),
      ...(requestable === undefined ? {} : { requestable }),
      ...(mfa === undefined ? {} : { mfaMs: mfa }),
    };
    const apps = [...new Set(rest.apps)].map((host) => toNamedApp(host));
    return apps.length === 0 ? rule : withApps(rule, apps);
  });

/**
 * A record rule without ports covers only SSH, or the API server if it names that, so that it does not block services
 * that cannot be recorded. See `coversPort` for databases.
 */
export function toRecordedTarget({ node, ports }: Rule['targets'][number]): Rule['targets'][number] {
  return { node, ports: ports ?? [node === KUBERNETES_NODE ? KUBERNETES_PORT : SSH_PORT] };
}

const sharingEntrySchema = z
  .strictObject({
    allow: names(parseRuleSubject),
    domain: parsed(parseShareDomain),
    ways: z.array(z.enum(SHARING_WAYS)).max(SHARING_WAYS.length).default(['users']),
  })
  .transform(({ allow, domain, ways }): SharingEntry => ({
    subjects: allow.filter((subject) => subject !== undefined),
    domain,
    ways,
  }));

/** Merges groups whose names are equal after normalization, such as composed and decomposed Unicode forms. */
function mergeGroups(entries: readonly (readonly [string, readonly string[]])[]): Policy['groups'] {
  const groups = new Map<string, readonly string[]>();
  for (const [group, members] of entries) groups.set(group, [...new Set([...(groups.get(group) ?? []), ...members])]);
  return groups;
}

/** Converts a parsed document to a policy. `groups` and `apps` must be lists of entries. */
export const policySchema = z
  .strictObject({
    groups: z
      .array(z.tuple([parsed(parseGroupName), z.array(parsed(parseUserName)).max(POLICY_LIMITS.members)]))
      .max(POLICY_LIMITS.members)
      .optional(),
    admins: z.array(parsed(parseAdmin)).max(POLICY_LIMITS.members).optional(),
    auditors: z.array(parsed(parseAuditor)).max(POLICY_LIMITS.members).optional(),
    requireMfa: z.array(parsed(parseRuleSubject)).max(POLICY_LIMITS.members).optional(),
    rules: z.array(ruleSchema).max(POLICY_LIMITS.rules).optional(),
    apps: z
      .array(z.tuple([parsed(parseAppKey), appSchema]))
      .max(POLICY_LIMITS.apps)
      .optional(),
    sharing: z.array(sharingEntrySchema).max(POLICY_LIMITS.names).optional(),
    recordings: z
      .strictObject({ recipients: z.array(parsed(parseRecordingRecipient)).min(1).max(MAX_RECORDING_RECIPIENTS) })
      .refine(({ recipients }) => new Set(recipients.map(isPostQuantumRecipient)).size <= 1, {
        error: 'mixes post-quantum and X25519 recipients, which defeats the post-quantum keys; list only one kind',
      })
      .optional(),
    cutOpenConnections: flag.optional(),
  })
  .transform(
    ({ groups, admins, auditors, requireMfa, rules, apps, sharing, recordings, cutOpenConnections }): Policy => ({
      groups: mergeGroups(groups ?? []),
      admins: admins ?? [],
      ...(auditors && { auditors }),
      ...(requireMfa && { requireMfa: requireMfa.filter((subject) => subject !== undefined) }),
      rules: (rules ?? []).filter(hasSubjects),
      ...(apps === undefined ? {} : { apps: new Map(apps) }),
      ...(sharing && { sharing: sharing.filter(hasSubjects) }),
      ...(recordings && { recordingRecipients: recordings.recipients }),
      cutOpenConnections: cutOpenConnections ?? true,
    }),
  );

const validRules = new WeakMap<object, Rule>();

/** Returns undefined if the rule is invalid. Each value is validated once, because versions share their unchanged rules. */
export function readRule(value: unknown): Rule | undefined {
  if (!isRecord(value)) return undefined;
  const rule = validRules.get(value) ?? ruleSchema.safeParse(value).data;
  if (rule !== undefined) validRules.set(value, rule);
  return rule;
}

/** Like `policySchema.safeParse`, but does not validate a rule again. */
export function parsePolicyValues(values: unknown): z.ZodSafeParseResult<Policy> {
  if (!isRecord(values) || !Array.isArray(values['rules']) || values['rules'].length > POLICY_LIMITS.rules)
    return policySchema.safeParse(values);
  const [frame, rules] = [policySchema.safeParse({ ...values, rules: [] }), values['rules'].map(readRule)];
  if (!frame.success || !rules.every((rule) => rule !== undefined)) return policySchema.safeParse(values);
  return { success: true, data: { ...frame.data, rules: rules.filter(hasSubjects) } };
}

/** A rule that named only `anonymous` matches no users. Readers of the distributed form reject a rule without subjects. */
function hasSubjects({ subjects }: Pick<Rule, 'subjects'>): boolean {
  return subjects.length > 0;
}

/** The keys of a policy document and of its rules, as they are written. */
export type PolicyKey = keyof z.input<typeof policySchema>;
export type RuleKey = keyof z.input<typeof ruleSchema>;

const KEYS = Object.keys(policySchema.in.shape);
const SECTION_KEYS = new Map<unknown, readonly string[]>([
  ['apps', APP_KEYS],
  ['sharing', Object.keys(sharingEntrySchema.in.shape)],
  ['recordings', ['recipients']],
]);
const RULE_KEYS = Object.keys(ruleSchema.in.shape).filter((key) => key !== 'leaves');

export function formatSchemaIssue(issue: z.core.$ZodIssue): string {
  switch (issue.code) {
    case 'unrecognized_keys': {
      const ruleKeys = issue.path.at(-1) === 'requestable' ? REQUESTABLE_KEYS : RULE_KEYS;
      const sectionKeys = issue.path.at(-2) === 'routes' ? ROUTE_KEYS : SECTION_KEYS.get(issue.path[0]);
      const known = issue.path.length === 0 ? KEYS : (sectionKeys ?? ruleKeys);
      const unknown = issue.keys
        .slice(0, 3)
        .map((each) => quoteAscii(each))
        .join(', ');
      const more = issue.keys.length > 3 ? ` and ${issue.keys.length - 3} more` : '';
      if (issue.keys[0] === 'ports' && issue.path[0] !== 'apps')
        return `unknown key ${unknown}; write ports after the node name, as in nodes: ['web:80,443']`;
      if (known === RULE_KEYS && issue.keys.some((key) => key === 'site' || key === 'leaf'))
        return `unknown key ${unknown}${more}; list a rule's sites under sites, as in sites: [berlin]`;
      return `unknown key ${unknown}${more}; valid keys are ${known.join(', ')}`;
    }
    case 'invalid_type':
      if (issue.path[0] === 'rules' && issue.path.at(-1) === 'requestable') return REQUESTABLE_SHAPE;
      return issue.expected === 'array' || issue.expected === 'tuple'
        ? 'must be a list, such as [a, b] or one "- item" per line'
        : `must be ${issue.expected === 'object' || issue.expected === 'record' ? 'a mapping of keys' : 'a string'}, or is missing`;
    case 'too_big':
      return `has more than ${issue.maximum} entries`;
    case 'too_small':
      return 'is empty; list at least one';
    case 'invalid_value':
      return `must be ${issue.values.join(' or ')}`;
    default:
      return issue.message;
  }
}
