/**
 * The `kubernetesGroups` key of a rule: its syntax, and its encoding in the canonical form.
 *
 * Release 0.2 rejects a whole policy that has an unknown key, so the canonical form replaces the rule's target with
 * node patterns of the form `xylem-k8s-<index>-<hex>-**`, which carry the groups and match no real node. The rule therefore
 * grants nothing on an older component.
 */
import { isKubernetesSystemName, KUBERNETES_NODE } from '../rules/kubernetes.ts';
import type { Policy, Rule, TargetPattern } from '../rules/types.ts';
import { quoteUntrusted } from './grammar.ts';
import type { PolicyParseResult } from './grammar.ts';

/** With this many groups of the maximum length, the encoding still fits in a rule's `nodes`. */
export const MAX_KUBERNETES_GROUPS = 32;
export const KUBERNETES_TARGETS: readonly TargetPattern[] = [{ node: KUBERNETES_NODE, ports: undefined }];

/** A group is sent as an HTTP header value, which cannot start or end with a space. */
const GROUP = /^(?! )[\x20-\x7e]{1,128}(?<! )$/;
const CHUNK = /^xylem-k8s-[0-9]{3}-([0-9a-f]+)-\*\*$/;
/** Hex digits per pattern, which may have 63 characters in all. */
const CHUNK_LENGTH = 46;

export function parseKubernetesGroup(text: string): PolicyParseResult<string> {
  const invalid = `invalid Kubernetes group ${quoteUntrusted(text)}`;
  if (!GROUP.test(text))
    return { ok: false, why: `${invalid}; use 1 to 128 printable ASCII characters, with no space at either end` };
  if (!isKubernetesSystemName(text)) return { ok: true, value: text };
  return { ok: false, why: `${invalid}: Kubernetes reserves the prefix "system:"; bind a role to a group of your own` };
}

/** Returns the rule with its Kubernetes groups encoded as node patterns. */
export function encodeKubernetesGroups(rule: Rule): Rule {
  if (rule.kubernetesGroups === undefined) {
    // A user-written pattern that looks like one of ours is replaced with an equivalent one, so that it is not decoded.
    const escape = (target: TargetPattern): TargetPattern =>
      CHUNK.test(target.node) ? { ...target, node: target.node.slice(0, -1) } : target;
    return { ...rule, targets: rule.targets.map(escape) };
  }
  const hex = Buffer.from([...new Set(rule.kubernetesGroups)].sort().join('\n')).toString('hex');
  const targets = Array.from({ length: Math.ceil(hex.length / CHUNK_LENGTH) }, (_, index) => {
    const part = hex.slice(index * CHUNK_LENGTH, (index + 1) * CHUNK_LENGTH);
    return { node: `xylem-k8s-${String(index).padStart(3, '0')}-${part}-**`, ports: undefined };
  });
  return { ...rule, targets };
}

/** Reverses `encodeKubernetesGroups`. Returns undefined if a group is not valid. */
export function decodeKubernetesGroups(policy: Policy): Policy | undefined {
  const rules = policy.rules.map((rule): Rule => {
    // The canonical form is sorted, so the chunks are in order.
    const hex = rule.targets.map(({ node }) => CHUNK.exec(node)?.[1] ?? '').join('');
    if (hex === '') return rule;
    return { ...rule, targets: KUBERNETES_TARGETS, kubernetesGroups: Buffer.from(hex, 'hex').toString().split('\n') };
  });
  const groups = rules.flatMap(({ kubernetesGroups = [] }) => kubernetesGroups);
  return groups.every((group) => parseKubernetesGroup(group).ok) ? { ...policy, rules } : undefined;
}
