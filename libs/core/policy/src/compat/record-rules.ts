import { hasRecordingRecipients } from '../rules/recording.ts';
import type { Policy, Rule } from '../rules/types.ts';

/** An older root proxy would store recordings unencrypted, so it gets a deny rule for each record rule. */
export function encodeEncryptedRecordRules(policy: Policy): Policy {
  if (!hasRecordingRecipients(policy)) return policy;
  const rules = policy.rules.map((rule): Rule => (rule.effect === 'record' ? { ...rule, effect: 'deny' } : rule));
  return { ...policy, rules };
}

/** Returns the rule that replaces a record rule for a reader that rejects the recipients. Port 22 implies other ports. */
export function toUnrecordableFallback({ channels: _channels, parameters: _parameters, ...rule }: Rule): Rule {
  return { ...rule, effect: 'deny', targets: rule.targets.map(({ node }) => ({ node, ports: undefined })) };
}
