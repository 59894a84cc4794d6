/** What record rules admit. */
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

/** Returns a message for the user unless every record rule that covers the server admits the channel. */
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

/** Whether any record rule that covers a database asks for parameters, in a policy with merged group memberships. */
export function recordsParameters(
  policy: Policy,
  request: Omit<PolicyQuery, 'groups' | 'nowMs'> & { readonly aliases: readonly TargetAlias[] },
): boolean {
  // A restriction in a leaf policy has no end, so the time does not matter.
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
 * A recording that root proxies can read would reveal what a seal rule protects. The lane to an API server or a
 * database is sealed by its allow rule, only so that no root proxy can write requests.
 */
export function mayAgentRecord(policy: Policy, { sealedBy, rule }: PolicyDecision): boolean {
  return sealedBy === undefined || sealedBy === rule || hasRecordingRecipients(policy);
}

export function hasRecordingRecipients({ recordingRecipients = [] }: Pick<Policy, 'recordingRecipients'>): boolean {
  return recordingRecipients.length > 0;
}
