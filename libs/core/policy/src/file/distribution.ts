/**
 * The form in which registries send a policy to components with the capability `rule-requirements`.
 *
 * It is JSON with the keys of the policy document. Each rule also lists the capabilities that it `requires`, and says
 * what a reader that lacks one must do `otherwise`: deny the rule's targets, or ignore the rule. A later release can
 * therefore add a key without an older reader granting too much or rejecting the whole policy.
 */
import { escapeUserName, isNetworkPattern, parseJson } from '@xylem/base';
import type { Target } from '@xylem/base';
import * as z from 'zod';
import { CAPABILITIES, listRequiredCapabilities, RECORDING_RECIPIENTS, APP_RULES } from '../rules/capabilities.ts';
import { formatAccessDuration } from '../rules/expiry.ts';
import { isRestrictingRule } from '../rules/networks.ts';
import { RECORDED_CHANNELS } from '../rules/types.ts';
import type { NamedApp, Policy, RecordedChannel, Rule } from '../rules/types.ts';
import { formatAppTarget, formatPublishLocation, formatSubject, formatTargetPattern } from './grammar.ts';
import { RecentResults } from './recent-results.ts';
import { isPostQuantumRecipient } from './recordings.ts';
import { formatRuleLabels } from './rule-labels.ts';
import { policySchema, ruleSchema } from './schema.ts';
import { decodeShares, encodedShareSchema, encodeShare, encodeSharingEntry } from './sharing.ts';
import { formatTemporaryKeys } from './temporary.ts';
import { listRuleApps, toNamedApp, withApps } from '../rules/apps.ts';
import { decodeNamedApp, encodeNamedApp } from '../rules/routes.ts';
import { decodeAppKey, encodeAppKey } from '../rules/wildcards.ts';

const texts = z.array(z.string());
const distributedRule = z.looseObject({
  effect: z.string(),
  subjects: texts,
  requires: texts.default([]),
  otherwise: z.enum(['deny', 'ignore']).default('deny'),
  reservedFor: texts.optional(),
});
type DistributedRule = z.output<typeof distributedRule>;
const distributedExtras = z.object({
  title: z.string().optional(),
  signInTtlMs: z.int().optional(),
  plainIdentityHeaders: z.literal(true).optional(),
  webdav: z.literal(true).optional(),
  missingKeyStatus: z.enum(['400', '401']).optional(),
});
const distributedPolicy = z.object({
  admins: texts,
  auditors: texts.optional(),
  apps: z.array(z.tuple([z.string(), z.string()])).optional(),
  appExtras: z.array(z.tuple([z.string().transform(decodeAppKey), distributedExtras])).optional(),
  checkedUpstreams: z
    .array(z.object({ node: z.string(), port: z.int(), serverName: z.string().optional() }))
    .optional(),
  cutOpenConnections: z.boolean(),
  sharing: z.array(z.unknown()).optional(),
  /** Only in the leaf policy of a share's site. */
  shares: z.array(encodedShareSchema).optional(),
  groups: z.array(z.tuple([z.string(), texts])),
  userLogins: z.array(z.tuple([z.string(), texts])).optional(),
  recordings: z.object({ recipients: texts }).optional(),
  /**
   * The `channels` of each record rule, by rule name. They are sent outside the rules, so that an older component
   * ignores them and allows only terminals.
   */
  channels: z.array(z.tuple([z.string(), texts])).optional(),
  /** The names of the record rules with `parameters`. Components too old to read this key do not serve databases. */
  parameters: texts.optional(),
  /**
   * The `databaseSessionRole` of each rule, by rule name. A component too old to read this key grants the same roles,
   * but its sessions act as the user's personal account.
   */
  sessionRoles: z.array(z.tuple([z.string(), z.string()])).optional(),
  /** The names of the rules with `delegate: false`. If this field is absent, no rule may be delegated. */
  undelegable: texts.optional(),
  /** The upstreams of the apps that rules name, by host name. */
  upstreams: z.array(z.tuple([z.string(), z.object({ leaf: z.string(), node: z.string(), port: z.int() })])).optional(),
  rules: z.array(z.unknown()),
  /**
   * Post-quantum recipients and the record rules that use them. For an agent that does not read this key, the top-level
   * `rules` have a deny rule of the same name in place of each of these record rules.
   */
  postQuantum: z.object({ recipients: texts, rules: z.array(distributedRule) }).optional(),
});

/** By their JSON. Validation takes most of the time of decoding, and most changes affect one rule. */
const receivedRules = new RecentResults<DistributedRule | undefined>();
const decodedRules = new WeakMap<
  DistributedRule,
  {
    capabilities: readonly string[];
    used: Map<string, Target | undefined>;
    rules: readonly (Rule | undefined)[];
  }
>();
/** Everything but the rules. */
let lastFrame: { readonly text: string; readonly frame: Policy | undefined } | undefined;

/** Serializes a policy. It omits `requireMfa`, which only registries enforce, and the apps with options. */
export function encodeDistributedPolicy({
  admins,
  auditors,
  apps,
  checkedUpstreams,
  cutOpenConnections,
  groups,
  userLogins,
  recordingRecipients: recipients,
  rules,
  sharing,
  shares,
}: Policy): string {
  const channels = new Map(rules.flatMap((rule) => (rule.channels ? [[rule.name, rule.channels] as const] : [])));
  const parameters = rules.flatMap((rule) => (rule.parameters === true ? rule.name : []));
  const sessionRoles = new Map(
    rules.flatMap(({ name, databaseSessionRole: role }) => (role === undefined ? [] : [[name, role] as const])),
  );
  const isPostQuantum = recipients?.some(isPostQuantumRecipient) === true;
  const isReplaced = ({ effect }: Rule): boolean => isPostQuantum && effect === 'record';
  // Each rule for an app closes its upstream, so listing all of that upstream's apps each time would grow quadratically.
  const listed = new Set<string>();
  const listReserved = ({ reservedFor }: Rule): readonly string[] | undefined => {
    const hosts = reservedFor?.map(encodeNamedApp).filter((host, index) => index === 0 || !listed.has(host));
    for (const host of hosts ?? []) listed.add(host);
    return hosts;
  };
  const encode = (rule: Rule): object => encodeRule(rule, recipients !== undefined, listReserved(rule));
  const upstreams = new Map(
    [...new Set(rules.flatMap(listRuleApps))].map((app) => [
      encodeNamedApp(app),
      { leaf: app.leaf, node: app.node, port: app.port },
    ]),
  );
  const appExtras = [...(apps ?? [])].flatMap(([host, app]) => {
    const extras = distributedExtras.parse(app);
    return Object.keys(extras).length === 0 ? [] : [[encodeAppKey(host), extras]];
  });
  return JSON.stringify({
    admins: admins.map(formatSubject),
    auditors: auditors?.map(formatSubject),
    apps: apps && [...apps].flatMap(([host, app]) => (app.options === undefined ? [[host, formatAppTarget(app)]] : [])),
    appExtras: appExtras.length === 0 ? undefined : appExtras,
    checkedUpstreams,
    cutOpenConnections,
    sharing: sharing?.map(encodeSharingEntry),
    shares: shares && [...shares.values()].map(encodeShare),
    groups: [...groups].map(([group, members]) => [group, members.map(escapeUserName)]),
    userLogins: userLogins && [...userLogins],
    recordings: isPostQuantum ? undefined : recipients && { recipients },
    channels: channels.size === 0 ? undefined : [...channels],
    parameters: parameters.length === 0 ? undefined : parameters,
    sessionRoles: sessionRoles.size === 0 ? undefined : [...sessionRoles],
    undelegable: rules.flatMap((rule) => (rule.forbidsDelegation ? rule.name : [])),
    upstreams: upstreams.size === 0 ? undefined : [...upstreams],
    rules: rules.map((rule) => encode(isReplaced(rule) ? toUnrecordableFallback(rule) : rule)),
    postQuantum: isPostQuantum ? { recipients, rules: rules.filter(isReplaced).map(encode) } : undefined,
  });
}

/**
 * Converts a record rule to a deny rule, for a component that cannot parse the recording recipients. It denies all
 * ports, because a record rule for port 22 also applies to other ports.
 */
function toUnrecordableFallback({ channels: _channels, parameters: _parameters, ...rule }: Rule): Rule {
  return { ...rule, effect: 'deny', targets: rule.targets.map(({ node }) => ({ node, ports: undefined })) };
}

function encodeRule(source: Rule, hasRecipients: boolean, reservedFor: readonly string[] | undefined): object {
  // Send the expiry only for allow rules, so that a component with a fast clock cannot lift a restriction early. A
  // restriction ends when a registry sends a policy that omits the rule.
  const { untilMs: _untilMs, ...lasting } = source;
  const rule = source.effect === 'allow' ? source : lasting;
  const { name, effect, subjects, leaves, labels, logins, kubernetesGroups, databaseRoles, databases, publish, mfaMs } =
    rule;
  const targets = (isNetwork: boolean): readonly string[] | undefined => {
    const matching = rule.targets.filter(({ node }) => isNetworkPattern(node) === isNetwork);
    return matching.length === 0 || kubernetesGroups !== undefined ? undefined : matching.map(formatTargetPattern);
  };
  const requires = [
    ...listRequiredCapabilities(rule),
    ...(hasRecipients && effect === 'record' ? [RECORDING_RECIPIENTS] : []),
  ];
  // Older components can ignore a database rule: it affects only databases, which they do not serve. Likewise, older
  // root proxies do not serve an app that an app rule restricts.
  const isIrrelevant = (databaseRoles ?? rule.apps) !== undefined;
  const otherwise = isRestrictingRule(rule) && rule.requestable === undefined && !isIrrelevant ? 'deny' : 'ignore';
  return {
    ...{ name, effect, subjects: subjects.map(formatSubject), leaves, nodes: targets(false), networks: targets(true) },
    ...{ labels: labels && formatRuleLabels(labels), logins, kubernetesGroups, databaseRoles, databases },
    ...(rule.apps && { apps: rule.apps.map(encodeNamedApp), leaves: undefined, logins: undefined }),
    reservedFor,
    publish: publish?.map(formatPublishLocation),
    ...formatTemporaryKeys(rule),
    mfa: mfaMs === undefined ? undefined : formatAccessDuration(mfaMs),
    ...(requires.length > 0 && { requires, otherwise }),
  };
}

/**
 * Parses the output of `encodeDistributedPolicy`. Returns undefined if any part is invalid.
 *
 * @param capabilities What the reader can enforce.
 */
export function decodeDistributedPolicy(text: string, capabilities = CAPABILITIES): Policy | undefined {
  const plain = parseJson(text);
  if (plain === undefined) return undefined;
  const { data } = distributedPolicy.safeParse(plain);
  if (data === undefined) return undefined;
  const { admins, auditors, apps, cutOpenConnections, groups, userLogins, postQuantum } = data;
  const recordings = postQuantum === undefined ? data.recordings : { recipients: postQuantum.recipients };
  // Each record rule replaces its fallback deny rule. A rule with many nodes is split into several rules of the same
  // name, so match them by name and then in order.
  const recordRules = Map.groupBy(postQuantum?.rules ?? [], (rule) => rule['name']);
  const document = { admins, auditors, groups, apps, recordings, cutOpenConnections: String(cutOpenConnections) };
  const frameText = JSON.stringify(document);
  if (lastFrame?.text !== frameText) lastFrame = { text: frameText, frame: policySchema.safeParse(document).data };
  const { frame } = lastFrame;
  const sharing = data.sharing && policySchema.safeParse({ sharing: data.sharing }).data?.sharing;
  const upstreams = new Map(data.upstreams);
  receivedRules.startRound();
  // The rules are parsed separately, because the rules for approved requests can push their number above the limit for
  // a document.
  const rules = data.rules.flatMap((each) => {
    const sent = receivedRules.get(JSON.stringify(each), () => distributedRule.safeParse(each).data);
    const rule = (sent?.effect === 'deny' ? recordRules.get(sent['name'])?.shift() : undefined) ?? sent;
    return rule && decodeRuleOnce(rule, capabilities, upstreams);
  });
  if (frame === undefined || !rules.every((rule) => rule !== undefined)) return undefined;
  const channels = new Map(data.channels);
  const parameters = new Set(data.parameters);
  const sessionRoles = new Map(data.sessionRoles);
  const undelegable = data.undelegable && new Set(data.undelegable);
  const withSeparateKeys = (read: Rule): Rule => {
    const rule: Rule =
      read.effect === 'allow' && undelegable?.has(read.name) !== false ? { ...read, forbidsDelegation: true } : read;
    const role = sessionRoles.get(rule.name) ?? '';
    if (rule.databaseRoles?.includes(role)) return { ...rule, databaseSessionRole: role };
    if (rule.effect !== 'record') return rule;
    const listed = channels.get(rule.name)?.filter(isKnownChannel);
    return { ...rule, ...(listed && { channels: listed }), ...(parameters.has(rule.name) && { parameters: true }) };
  };
  return {
    ...frame,
    rules: rules.map(withSeparateKeys),
    ...(userLogins && { userLogins: new Map(userLogins) }),
    // Registries decide who may share, so an entry that this release cannot read does not invalidate the policy.
    ...(sharing && { sharing }),
    ...(data.shares && { shares: decodeShares(data.shares) }),
    ...(data.appExtras && { appExtras: new Map(data.appExtras) }),
    ...(data.checkedUpstreams && { checkedUpstreams: data.checkedUpstreams }),
  };
}

/** Like `decodeRule`, but returns the earlier result unless the capabilities or the upstreams of the rule's apps differ. */
function decodeRuleOnce(
  rule: DistributedRule,
  capabilities: readonly string[],
  upstreams: ReadonlyMap<string, Target>,
): readonly (Rule | undefined)[] {
  const earlier = decodedRules.get(rule);
  const isCurrent = ([name, target]: [string, Target | undefined]): boolean =>
    JSON.stringify(upstreams.get(name)) === JSON.stringify(target);
  if (earlier?.capabilities === capabilities && [...earlier.used].every(isCurrent)) return earlier.rules;
  const used = new Map<string, Target | undefined>();
  const rules = decodeRule(rule, capabilities, (name) => used.set(name, upstreams.get(name)).get(name));
  decodedRules.set(rule, { capabilities, used, rules });
  return rules;
}

function isKnownChannel(name: string): name is RecordedChannel {
  return RECORDED_CHANNELS.some((channel) => channel === name);
}

/**
 * Decodes a rule, yielding undefined if it is invalid. A registry can send a deny rule with `databaseRoles`, which the
 * document schema rejects, so such a rule is parsed as an allow rule and converted back.
 */
function decodeRule(
  { reservedFor, ...encoded }: DistributedRule,
  capabilities: readonly string[],
  findUpstream: (name: string) => Target | undefined,
): readonly (Rule | undefined)[] {
  const deniesDatabases = encoded.effect === 'deny' && 'databaseRoles' in encoded;
  const toApp = (name: string): NamedApp => decodeNamedApp(toNamedApp(name, findUpstream(name)));
  return toDocumentRule(deniesDatabases ? { ...encoded, effect: 'allow' } : encoded, capabilities).map((written) => {
    const rule = ruleSchema.safeParse(written).data;
    if (rule === undefined) return undefined;
    if (reservedFor !== undefined && capabilities.includes(APP_RULES))
      return { ...rule, reservedFor: reservedFor.map(toApp) };
    if (deniesDatabases) return { ...rule, effect: 'deny' };
    const apps = rule.apps?.map(({ host }) => toApp(host));
    return apps === undefined ? rule : withApps(rule, apps);
  });
}

function toDocumentRule(
  { effect, subjects, requires, otherwise, ...keys }: DistributedRule,
  capabilities: readonly string[],
): readonly object[] {
  if (requires.every((name) => capabilities.includes(name))) return [{ ...keys, [effect]: subjects }];
  if (otherwise === 'ignore') return [];
  const { name, leaves, nodes, networks } = keys;
  // A deny rule for every node also covers every network.
  return [{ name, deny: subjects, leaves, nodes: networks === undefined ? (nodes ?? ['*']) : ['*'] }];
}
