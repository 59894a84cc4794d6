/** Parses the policy in a registry's update. */
import { decodeDistributedPolicy, decodeMfaRules, readCanonicalPolicy, restoreLabelRules } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';

export type PolicyTexts = Pick<wire.Security, 'policy' | 'rules' | 'temporaryRules' | 'labelRules'>;

export interface ReceivedPolicy {
  /** Undefined if the policy is unreadable. */
  readonly policy: Policy | undefined;
  /** The parts that could not be read. The policy then allows less than the registry's. */
  readonly problems: readonly string[];
}

export const EMPTY_POLICY: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };

/** The last result. Parsing takes up to 100 ms, and most updates leave the policy as it is. */
let last: { readonly texts: PolicyTexts; readonly received: ReceivedPolicy } | undefined;

/** Returns the same object for as long as the texts stay the same. */
export function readReceivedPolicy({ policy, rules, temporaryRules, labelRules }: PolicyTexts): ReceivedPolicy {
  const texts = { policy, rules, temporaryRules, labelRules };
  if (last === undefined || !hasSameTexts(last.texts, texts)) {
    const received =
      rules === undefined ? readLegacyParts(texts) : { policy: decodeDistributedPolicy(rules), problems: [] };
    last = { texts, received };
  }
  return last.received;
}

export function hasSameTexts(a: PolicyTexts, b: PolicyTexts): boolean {
  return (
    a.rules === b.rules &&
    a.policy === b.policy &&
    a.temporaryRules === b.temporaryRules &&
    a.labelRules === b.labelRules
  );
}

/** Older registries send the permanent rules, the temporary rules and the rules with labels apart. */
function readLegacyParts({ policy, temporaryRules = '', labelRules = '' }: PolicyTexts): ReceivedPolicy {
  const [permanent, temporary, labelled] = [policy, temporaryRules, labelRules].map((text) =>
    text === '' ? EMPTY_POLICY : readCanonicalPolicy(text),
  );
  // Without the permanent policy, its deny rules are unknown, so the other parts must not allow anything.
  if (permanent === undefined) return { policy: undefined, problems: [] };
  const problems: string[] = [];
  if (temporary === undefined)
    problems.push('this root proxy cannot read the temporary access rules, so it ignores them; upgrade the root proxy');
  if (labelled === undefined)
    problems.push(
      'this root proxy cannot read the rules with labels, so they allow nothing and restrict every site; upgrade the root proxy',
    );
  const rules = [...decodeMfaRules(permanent).rules, ...(temporary?.rules ?? [])];
  return { policy: { ...permanent, rules: restoreLabelRules(rules, labelled?.rules ?? []) }, problems };
}
