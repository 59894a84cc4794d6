/** Determines which leaf policies a change invalidates, so that registries do not have to sign all of them again. */
import { isDeepStrictEqual } from 'node:util';
import { formatTarget } from '@xylem/base';
import type { SiteLabelMap } from '@xylem/policy/labels';
import {
  decodeAppsWithOptions,
  findLeafRules,
  isShareSite,
  listChangedKeys,
  slicePolicyForLeaf,
  listUpstreams,
} from '@xylem/policy';
import type { Policy, Rule } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import { readReceivedPolicy } from '@xylem/proxy/auth/received-policy';

/** The rules and memberships from which a registry builds leaf policies. */
export interface LeafPolicyInputs {
  readonly version: number;
  readonly policy: Policy;
  /** Group memberships from the registry's user records, by user name. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
  readonly userLoginsDigest?: string | undefined;
  /** The encoded apps that `policy` lacks. */
  readonly appsWithOptions?: string | undefined;
}

export type LeafFilter = (leaf: string) => boolean;

export const EVERY_LEAF: LeafFilter = () => true;

/** Reports whether leaf policies list this revocation. They list the revocations of all identities except agents. */
export function isListedInLeafPolicies({ identity }: { readonly identity: string }): boolean {
  return !identity.startsWith('leaf/');
}

type PolicyUpdate = Pick<wire.Security, 'revision' | 'policyVersion' | 'rules' | 'groups' | 'userLoginsDigest'> &
  Partial<Pick<wire.Security, 'appsWithOptions'>>;

/** Tracks the policy updates that registries send, and compares each update with the previous one. */
export class LeafPolicyTracker {
  #session: number | undefined;
  #revision = -1n;
  #before: LeafPolicyInputs | undefined;
  #after: LeafPolicyInputs | undefined;
  #siteLabels: SiteLabelMap | undefined;

  /** Records an update. Call it for every update, including those that change no permission. */
  record(session: number, update: PolicyUpdate): void {
    if (update.revision < this.#revision) return;
    this.#revision = update.revision;
    // While this root proxy had no registry session it may have missed changes, so the previous state is unknown.
    this.#before = session === this.#session ? this.#after : undefined;
    this.#session = session;
    this.#after = this.#read(update);
  }

  /** Returns a filter for the leaf clusters that the last update affects. */
  findAffected(): LeafFilter {
    return findAffectedLeaves(this.#before, this.#after);
  }

  /**
   * Records new labels. Returns a filter for the leaf clusters whose policy changes as a result, or undefined if no
   * policy changes.
   */
  recordLabels(siteLabels: SiteLabelMap | undefined): LeafFilter | undefined {
    const [old, before] = [this.#siteLabels, this.#after];
    this.#siteLabels = siteLabels;
    if (before === undefined) return EVERY_LEAF;
    const policy = { ...before.policy, siteLabels };
    this.#after = { ...before, policy };
    if (!policy.rules.some(({ labels }) => labels !== undefined)) return undefined;
    if (old === undefined || siteLabels === undefined) return EVERY_LEAF;
    const affected = new Set(
      [...new Set([...old.keys(), ...siteLabels.keys()])]
        .filter((leaf) => old.get(leaf) !== siteLabels.get(leaf))
        .filter(
          (leaf) =>
            !isDeepStrictEqual(slicePolicyForLeaf(before.policy, leaf).rules, slicePolicyForLeaf(policy, leaf).rules),
        ),
    );
    return affected.size === 0 ? undefined : (leaf) => affected.has(leaf);
  }

  #read(update: PolicyUpdate): LeafPolicyInputs | undefined {
    const policy = readReceivedPolicy(update.rules);
    if (policy === undefined) return undefined;
    return {
      version: Number(update.policyVersion),
      policy: { ...policy, siteLabels: this.#siteLabels },
      groups: new Map(update.groups.map((entry) => [entry.user, entry.groups])),
      userLoginsDigest: update.userLoginsDigest,
      appsWithOptions: update.appsWithOptions,
    };
  }
}

/**
 * Returns a filter for the leaf clusters whose policy differs between two states. If the difference cannot be
 * determined, the filter selects every leaf cluster.
 *
 * Pass undefined for a state that is unknown or unreadable.
 */
export function findAffectedLeaves(
  before: LeafPolicyInputs | undefined,
  after: LeafPolicyInputs | undefined,
): LeafFilter {
  if (before === undefined || after === undefined) return EVERY_LEAF;
  // If this root proxy skipped a version, agents may have received that version from another root proxy. Its content is
  // unknown here, so any leaf cluster may be affected.
  if (after.version !== before.version && after.version !== before.version + 1) return EVERY_LEAF;
  if (after.userLoginsDigest !== before.userLoginsDigest) return EVERY_LEAF;
  const [old, current] = [before.policy, after.policy];
  if (old.cutOpenConnections !== current.cutOpenConnections) return EVERY_LEAF;
  if (old.recordingRecipients?.join() !== current.recordingRecipients?.join()) return EVERY_LEAF;
  const oldRules = indexByName(old.rules);
  const currentRules = indexByName(current.rules);
  if (oldRules.size !== old.rules.length || currentRules.size !== current.rules.length) return EVERY_LEAF;

  const changedGroups = findChangedGroups(before, after);
  /** Names of the rules that are the same in every respect. */
  const unchanged = new Set<string>();
  /** Names of the rules that differ only in the leaf clusters to which they apply. */
  const moved = new Set<string>();
  for (const rule of current.rules) {
    const previous = oldRules.get(rule.name);
    if (previous === undefined) continue;
    if (rule.subjects.some((subject) => subject.kind === 'group' && changedGroups.has(subject.group))) continue;
    if (previous === rule || isDeepStrictEqual(previous, rule)) unchanged.add(rule.name);
    else if (isDeepStrictEqual({ ...previous, leaves: [] }, { ...rule, leaves: [] })) moved.add(rule.name);
  }
  const removed = withoutRules(old, unchanged);
  const added = withoutRules(current, unchanged);
  const withChangedApps = findLeavesWithChangedApps(before, after);
  return (leaf) => {
    if (withChangedApps.has(leaf)) return true;
    const has = listRuleNames(added, leaf);
    return has.some((name) => !moved.has(name)) || listRuleNames(removed, leaf).join() !== has.join();
  };
}

/** Returns the leaf clusters in which an upstream has gained its first app or lost its last. Their agents check it. */
function findLeavesWithChangedApps(before: LeafPolicyInputs, after: LeafPolicyInputs): ReadonlySet<string> {
  const hasSameApps = before.policy.apps === after.policy.apps && before.appsWithOptions === after.appsWithOptions;
  if (hasSameApps || before.version === after.version) return new Set();
  const indexUpstreams = ({ policy, appsWithOptions = '' }: LeafPolicyInputs): ReadonlyMap<string, string> => {
    const apps = [...(policy.apps?.values() ?? []), ...decodeAppsWithOptions(appsWithOptions).apps.values()];
    return new Map(apps.flatMap(listUpstreams).map((app) => [formatTarget(app), app.leaf]));
  };
  const [old, current] = [indexUpstreams(before), indexUpstreams(after)];
  return new Set(
    [...old, ...current].flatMap(([target, leaf]) => (old.has(target) && current.has(target) ? [] : leaf)),
  );
}

function indexByName(rules: readonly Rule[]): ReadonlyMap<string, Rule> {
  return new Map(rules.map((rule) => [rule.name, rule]));
}

/** Returns the groups whose members differ, or that only one of the policies defines. */
function findChangedGroups(before: LeafPolicyInputs, after: LeafPolicyInputs): ReadonlySet<string> {
  const changed = new Set(listChangedKeys(before.policy.groups, after.policy.groups));
  for (const user of listChangedKeys(before.groups, after.groups))
    for (const group of new Set(before.groups.get(user)).symmetricDifference(new Set(after.groups.get(user))))
      changed.add(group);
  return changed;
}

/** Returns the policy without the named rules, and without those that no leaf policy has. */
function withoutRules(policy: Policy, names: ReadonlySet<string>): Policy {
  const rules = policy.rules.filter(({ name, requestable }) => !names.has(name) && requestable === undefined);
  return { ...policy, groups: new Map(), rules };
}

function listRuleNames(policy: Policy, leaf: string): readonly string[] {
  return isShareSite(leaf) ? [] : findLeafRules(policy, leaf).map(({ name }) => name);
}
