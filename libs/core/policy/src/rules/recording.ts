/** Decides which channels record rules allow, what is recorded, and whether the agent may record. */
import { formatTarget } from '@xylem/base';
import { listMatchingRules, listUserRules } from './decide.ts';
import { isClusterTarget } from './kubernetes.ts';
import { matchesTargetHost } from './networks.ts';
import { listAliasRules } from './network-access.ts';
import type { TargetAlias } from './network-access.ts';
import type { Policy, PolicyDecision, PolicyQuery, RecordedChannel, Rule } from './types.ts';

const DEFAULT_CHANNELS: readonly RecordedChannel[] = ['terminal'];
const CHANNEL_TEXT: Readonly<Record<RecordedChannel, string>> = {
  terminal: 'terminals',
  command: 'commands without a terminal',
  files: 'file transfers',
  forward: 'forwards',
};

export function listAdmittedChannels({ channels }: Rule): readonly RecordedChannel[] {
  return channels ?? DEFAULT_CHANNELS;
}

/** Returns a denial message if a record rule that covers the server does not allow the channel. */
export function findChannelDenial(
  policy: Policy,
  query: PolicyQuery,
  aliases: readonly TargetAlias[],
  channel: RecordedChannel,
): string | undefined {
  const isSsh = !isClusterTarget(query);
  const refusing = [{}, ...aliases.map((alias) => ({ isListedNode: false, ...alias }))]
    .flatMap((alias) => listMatchingRules(policy, { ...query, ...alias, isSsh }))
    .find((rule) => rule.effect === 'record' && !listAdmittedChannels(rule).includes(channel));
  if (refusing === undefined) return undefined;
  const admitted = listAdmittedChannels(refusing);
  const withTerminal = isSsh ? 'ssh -t' : 'kubectl with -it';
  const alternative = channel === 'command' && admitted.includes('terminal') ? `use ${withTerminal}, or ` : '';
  const remedy = `ask an administrator to set channels: [${[...admitted, channel].join(', ')}] in that rule`;
  return `sessions on ${formatTarget(query)} are recorded, and rule ${refusing.name} does not admit ${CHANNEL_TEXT[channel]}; ${alternative}${remedy}`;
}

/** Whether a record rule that covers the database sets `parameters`. The policy must include all group memberships. */
export function recordsParameters(
  policy: Policy,
  request: Omit<PolicyQuery, 'groups' | 'nowMs'> & { readonly aliases: readonly TargetAlias[] },
): boolean {
  // `nowMs` is arbitrary, because record rules in a leaf policy have no expiry.
  const query = { ...request, groups: [], nowMs: 0 };
  const rules = [...listMatchingRules(policy, query), ...listAliasRules(policy, query, request.aliases)];
  return rules.some(({ parameters }) => parameters === true);
}

/** Whether a record rule covers any port of the node for the user. */
export function coversNodeWithRecording(policy: Policy, query: Omit<PolicyQuery, 'port'>): boolean {
  return listUserRules(policy, query).some(
    (rule) => rule.effect === 'record' && rule.targets.some(({ node }) => matchesTargetHost(rule, node, query)),
  );
}

/**
 * Whether the agent may record a session. Under a seal rule, recordings must be encrypted, or root proxies could read
 * what the rule protects. The implicit sealing of an API server or database (`sealedBy === rule`) is exempt, because it
 * only prevents root proxies from injecting requests.
 */
export function mayAgentRecord(policy: Policy, { sealedBy, rule }: PolicyDecision): boolean {
  return sealedBy === undefined || sealedBy === rule || hasRecordingRecipients(policy);
}

function hasRecordingRecipients({ recordingRecipients = [] }: Pick<Policy, 'recordingRecipients'>): boolean {
  return recordingRecipients.length > 0;
}
