/** Random edits of a policy. They are small, so that most of what the policy allowed stays allowed. */
import type { Policy, Rule } from '../oracle/state.ts';
import { CHANNELS, CREATED_ACCOUNT, DATABASE_ROLES, keysOf } from '../oracle/world.ts';
import type { Random } from './random.ts';
import type { Actions } from '../oracle/steps.ts';

/** Two users with passwords, one with single sign-on, and a service account. */
export const CAST = { passwords: ['alice', 'bob'], sso: 'sam', service: 'ci' } as const;
export const NAMES = [...CAST.passwords, CAST.sso, CAST.service] as const;
/** A directory's name for a group. A few of them exceed what fits into the text of an audit event. */
const directoryGroup = (name: string): string => `CN=${name},OU=Groups,DC=corp,DC=example,DC=com`;
export const GROUPS = ['dev', 'ops', 'readers,ops', directoryGroup('Büro "West"')] as const;
/** No rule names these. */
export const OTHER_GROUPS = ['Admins', 'All', 'Aachen', 'Accounting', 'Alumni'].map(directoryGroup);
/** Sites have the label `env` and nodes the label `role`, because a node cannot override a key of its site. */
export const LABELS = { env: ['prod', 'test'], role: ['front', 'back'] } as const;

const SUBJECTS = [...NAMES, ...GROUPS.map((group) => `group:${group}`)];
const NODES = ['web', 'w*', 'web:ssh', 'web:ssh2', 'web:ssh,ssh2', 'web:echo,http,udp', 'db', 'db:echo', 'app'];
/** These also match the keeper's canary, so they are never combined with `everyone`. */
const WILDCARDS = ['*', '*:echo', '*:ssh,http'];
const NETWORKS = ['subnet', 'address', 'subnet:ssh', 'subnet:echo,udp', 'address:http,ssh2', 'elsewhere'];
const RECORDED = {
  nodes: ['web', 'web:ssh', 'web:ssh2', 'web:echo', 'db', '*:ssh', 'kubernetes:api'],
  networks: ['subnet', 'subnet:ssh', 'address:ssh2,echo'],
};
const MAX_RULES = 7;

type Scope = Pick<Rule, 'subjects' | 'leaves' | 'nodes' | 'networks' | 'labels'>;

function randomScope(random: Random, effect: Rule['effect']): Scope {
  const isAllow = effect === 'allow';
  const breadth = isAllow ? 0.25 : 0;
  const lists = effect === 'record' ? RECORDED : { nodes: [...NODES, ...WILDCARDS], networks: NETWORKS };
  const [hasNodes, hasNetworks] = random.pick([
    [true, false],
    [true, false],
    [false, true],
    [true, isAllow],
  ]);
  const nodes = hasNodes ? random.some(lists.nodes, breadth) : undefined;
  const isForEveryone = random.chance(0.25) && nodes?.some((node) => node.startsWith('*')) !== true;
  const key = random.pick(keysOf(LABELS));
  const labels = nodes !== undefined && random.chance(0.35) && { [key]: random.pick([...LABELS[key], '*']) };
  return {
    subjects: isForEveryone ? ['everyone'] : random.some(SUBJECTS, 2 * breadth),
    ...(labels && { labels }),
    ...(!(labels && random.chance(0.5)) && {
      leaves: random.pick([['*'], ['*'], ['berlin'], ['b*', 'tokyo'], ['tokyo']]),
    }),
    ...(nodes && { nodes }),
    ...(hasNetworks && { networks: random.some(lists.networks, breadth) }),
  };
}

function randomLogins(random: Random): NonNullable<Rule['logins']> {
  return random.some(['root', 'deploy', CREATED_ACCOUNT, '{user}']);
}

function randomRule(random: Random, name: string): Rule {
  const effect = random.pick(['allow', 'allow', 'allow', 'allow', 'deny', 'record', 'record', 'seal']);
  const timed = { name, effect, ...(random.chance(0.25) && { until: 'later' as const }) };
  const channels = effect === 'record' && random.chance(0.7) && { channels: random.some(CHANNELS, 0.6) };
  if (effect !== 'allow') return { ...timed, ...randomScope(random, effect), ...channels };
  const conditions = {
    ...timed,
    ...(random.chance(0.25) && { mfa: random.chance(0.85) ? ('long' as const) : ('short' as const) }),
    ...(random.chance(0.25) && { requestable: true as const }),
  };
  if (random.chance(0.15)) {
    const kubernetesGroups = random.some(['viewers', 'operators']);
    return { ...conditions, subjects: random.some(SUBJECTS), leaves: ['berlin'], kubernetesGroups };
  }
  return {
    ...conditions,
    ...randomScope(random, effect),
    ...(random.chance(0.8) && { logins: randomLogins(random) }),
    ...(random.chance(0.5) && { publish: true }),
  };
}

function randomDatabaseRule(random: Random, name: string): Rule {
  const scope = { name, subjects: random.some(SUBJECTS, 0.5), leaves: ['berlin'] };
  if (random.chance(0.25))
    return { ...scope, effect: 'record', nodes: ['orders:sql'], ...(random.chance(0.5) && { parameters: true }) };
  const databaseRoles = random.some(DATABASE_ROLES);
  return {
    ...scope,
    effect: 'allow',
    nodes: [random.pick(['orders', '*'])],
    databaseRoles,
    ...(random.chance(0.4) && { databaseSessionRole: random.pick(databaseRoles) }),
    ...(random.chance(0.4) && { databases: random.some(['sh*', 'archive']) }),
    ...random.pick([{}, {}, { until: 'later' }, { mfa: 'long' }, { requestable: true }]),
  };
}

/** Adds or replaces one of two rules for the database. */
export function editDatabaseRules(random: Random, policy: Policy): Policy {
  const added = randomDatabaseRule(random, random.pick(['database-0', 'database-1']));
  return { ...policy, rules: [...policy.rules.filter(({ name }) => name !== added.name), added] };
}

/** Changes an app, or adds or replaces one of two rules for apps. */
export function editApps(random: Random, policy: Policy): Policy {
  if (random.chance(0.4)) return toggle(policy, 'secondApp', random.pick(['shared', 'exclusive'] as const));
  if (random.chance(0.1)) return toggle(policy, 'plainHeaders', true);
  const added: Rule = {
    name: random.pick(['app-0', 'app-1']),
    effect: 'allow',
    subjects: random.some(SUBJECTS, 0.5),
    apps: random.some(['first', 'second']),
    ...random.pick([{}, {}, { effect: 'deny' }, { until: 'later' }, { mfa: 'long' }]),
  };
  return { ...policy, rules: [...policy.rules.filter(({ name }) => name !== added.name), added] };
}

/** Changes `sharing`, or the wildcard, the routes and one rule for them. */
export function editWebWork(random: Random, policy: Policy): Policy {
  if (random.chance(0.5)) {
    const ways = random.some(['users', 'key', 'public'], 0.8);
    return { ...policy, sharing: { subjects: random.some(SUBJECTS, 0.6), ways } };
  }
  const added: Rule = {
    name: 'web-work',
    effect: 'allow',
    subjects: random.some(SUBJECTS, 0.5),
    apps: random.some(['wildcard', 'routed']),
    ...random.pick([{}, {}, { effect: 'deny' }, { mfa: 'long' }]),
  };
  const routes = random
    .some(['/api', '/api/docs'])
    .map((prefix) => [prefix, random.pick(['web:http', 'app:http'])] as const);
  return {
    ...policy,
    wildcard: random.pick(['alone', 'with an exact app']),
    routedApp: { routes: Object.fromEntries(routes) },
    rules: [...policy.rules.filter(({ name }) => name !== added.name), added],
  };
}

/** Sets a key to a value, or removes the key if it is set. */
function toggle<Holder extends object, Key extends keyof Holder>(holder: Holder, key: Key, value: Holder[Key]): Holder {
  const toggled = { ...holder, [key]: value };
  if (holder[key] !== undefined) Reflect.deleteProperty(toggled, key);
  return toggled;
}

function editRule(random: Random, rule: Rule): Rule {
  if (rule.effect === 'record' && random.chance(0.8)) return { ...rule, channels: random.some(CHANNELS) };
  if (rule.effect !== 'allow' || rule.apps !== undefined) return toggle(rule, 'until', 'later');
  if (rule.databaseRoles !== undefined) return randomDatabaseRule(random, rule.name);
  const isForEveryone = rule.subjects.includes('everyone');
  return random.pick<() => Rule>([
    () => toggle(rule, 'mfa', 'long'),
    () => toggle(rule, 'until', 'later'),
    () => ({ ...rule, subjects: isForEveryone ? SUBJECTS : random.some(SUBJECTS, 0.6) }),
    ...(rule.kubernetesGroups === undefined
      ? [() => ({ ...rule, logins: randomLogins(random) }), () => toggle(rule, 'publish', true)]
      : [() => ({ ...rule, kubernetesGroups: random.some(['viewers', 'operators']) })]),
  ])();
}

function editRules(random: Random, { rules }: Policy): readonly Rule[] {
  const free = Array.from({ length: MAX_RULES }, (_, index) => `rule-${index}`).find((name) =>
    rules.every((rule) => rule.name !== name),
  );
  if (free !== undefined && random.chance(1 - rules.length / MAX_RULES)) return [...rules, randomRule(random, free)];
  // Restrictions and expired rules go sooner, or they would soon refuse everything.
  const chosen = random.weighted(rules, ({ effect, until }) => (effect === 'allow' && until !== 'passed' ? 1 : 3));
  const isLasting = (chosen.effect === 'allow' || chosen.effect === 'record') && chosen.until !== 'passed';
  if (random.chance(isLasting ? 0.3 : 0.9)) return rules.filter((rule) => rule !== chosen);
  return rules.map((rule) => (rule === chosen ? editRule(random, rule) : rule));
}

const EDITS: Readonly<
  Record<
    Exclude<keyof Policy, 'appSite' | 'secondApp' | 'plainHeaders' | 'wildcard' | 'routedApp' | 'sharing'>,
    readonly [weight: number, edit: (random: Random, policy: Policy) => Policy]
  >
> = {
  rules: [16, (random, policy) => ({ ...policy, rules: editRules(random, policy) })],
  groups: [1, (random, policy) => toggle(policy, 'groups', { [random.pick(GROUPS)]: random.some(NAMES) })],
  admins: [1, (random, policy) => toggle(policy, 'admins', random.some(SUBJECTS, 0.2))],
  auditors: [1, (random, policy) => toggle(policy, 'auditors', random.some(SUBJECTS, 0.2))],
  requireMfa: [1, (random, policy) => toggle(policy, 'requireMfa', random.some(SUBJECTS, 0.1))],
  apps: [0.3, (_, policy) => toggle(policy, 'apps', true)],
  cutOpenConnections: [1, (_, policy) => toggle(policy, 'cutOpenConnections', false)],
  recordings: [1, (_, policy) => toggle(policy, 'recordings', 'encrypted')],
};

export function editPolicy(random: Random, policy: Policy): Policy {
  const [, edit] = random.weighted(Object.values(EDITS), ([weight]) => weight);
  return edit(random, policy);
}

export function proposeForm(random: Random, { rules }: Policy, name: string): Actions['editPolicy'] {
  const subject = random.pick(SUBJECTS);
  if (random.chance(0.2)) return { role: random.pick(['admin', 'auditor', 'none']), subject };
  if (rules.length > 0 && random.chance(0.5)) {
    const rule = random.pick(rules);
    return { revoke: rule.name, subject: random.pick(rule.subjects) };
  }
  const grant: Rule = {
    ...{ name, effect: 'allow', subjects: [subject], leaves: ['berlin'], logins: [random.pick(['root', 'deploy'])] },
    nodes: [random.pick(['web', 'web:ssh', 'web:echo', '*'])],
    ...(random.chance(0.2) && { mfa: 'long' }),
    ...(random.chance(0.2) && { until: random.pick(['later', 'passed']) }),
  };
  return { grant: random.chance(0.2) ? { ...grant, requestable: true } : grant, isRecorded: random.chance(0.2) };
}
